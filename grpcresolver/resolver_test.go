package grpcresolver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc/resolver"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// The times that docs/guides/sdk.md promises.
const (
	emptyGrace = 30 * time.Second
	maxPause   = 30 * time.Second
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// scriptedPeers plays both sides of a resolver: the node and the gRPC channel.
type scriptedPeers struct {
	resolver.ClientConn
	t         *testing.T
	streams   chan *io.PipeWriter
	stream    *io.PipeWriter
	hasQuorum atomic.Bool // lists are empty with a quorum, and fail without
	updates   chan string
	revision  uint64
}

func startScripted(t *testing.T) *scriptedPeers {
	p := &scriptedPeers{t: t, streams: make(chan *io.PipeWriter, 100), updates: make(chan string, 100)}
	r, err := NewBuilder(clientsdk.Config{Transport: p}).Build(resolver.Target{URL: url.URL{Path: "/web"}}, p, resolver.BuildOptions{})
	must(t, err)
	t.Cleanup(r.Close)
	p.stream = <-p.streams
	return p
}

func (p *scriptedPeers) RoundTrip(r *http.Request) (*http.Response, error) {
	media, body := wire.TypeJSON, io.NopCloser(strings.NewReader("{}"))
	if r.URL.Path == wire.PathWatch {
		reader, writer := io.Pipe()
		context.AfterFunc(r.Context(), func() { writer.Close() })
		p.streams <- writer
		media, body = wire.TypeEvents, reader
	} else if r.URL.Query().Get("consistency") == "linearizable" && !p.hasQuorum.Load() {
		return nil, errors.New("no quorum")
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {media}}, Body: body, ContentLength: -1}, nil
}

func (p *scriptedPeers) UpdateState(s resolver.State) error {
	var addresses []string
	for _, e := range s.Endpoints {
		addresses = append(addresses, e.Addresses[0].Addr)
	}
	p.updates <- fmt.Sprint(addresses)
	return nil
}

func (p *scriptedPeers) ReportError(error) { p.updates <- "error" }

func (p *scriptedPeers) sendFrame(eventType string, v any) {
	data, err := json.Marshal(v)
	must(p.t, err)
	fmt.Fprintf(p.stream, "event: %s\ndata: %s\n\n", eventType, data)
	synctest.Wait()
}

func (p *scriptedPeers) sendSnapshot(more bool, hosts ...string) {
	s := wire.Snapshot{Revision: p.revision, More: more}
	for _, host := range hosts {
		s.Leases = append(s.Leases, wire.Lease{ID: host, Address: host, Port: 1, State: "alive"})
	}
	p.sendFrame(wire.EventSnapshot, s)
}

func (p *scriptedPeers) sendEvent(eventType, host, state string, leavesFilter bool) {
	p.sendLease(eventType, &wire.Lease{ID: host, Address: host, Port: 1, State: state}, leavesFilter)
}

func (p *scriptedPeers) sendLease(eventType string, lease *wire.Lease, leavesFilter bool) {
	p.revision++
	p.sendFrame(eventType, wire.Event{Revision: p.revision, ID: lease.ID, Lease: lease, LeavesFilter: leavesFilter})
}

func (p *scriptedPeers) breakStream() {
	p.stream.Close()
	p.stream = <-p.streams
}

// checkUpdates waits, and compares all that gRPC was told since the last check.
func (p *scriptedPeers) checkUpdates(wait time.Duration, want string) {
	p.t.Helper()
	time.Sleep(wait)
	synctest.Wait()
	got := ""
	for len(p.updates) > 0 {
		got += <-p.updates
	}
	if got != want {
		p.t.Fatalf("gRPC was told %q, want %q", got, want)
	}
}

func TestOnlyWholeSnapshotsReachGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startScripted(t)
		p.sendSnapshot(true, "a")
		p.sendSnapshot(false, "::1", "")
		p.checkUpdates(0, "[[::1]:1 a:1]")
		p.breakStream()
		p.sendSnapshot(true, "void")
		p.breakStream()
		p.sendSnapshot(true, "b")
		p.checkUpdates(emptyGrace+time.Second, "")
		p.sendSnapshot(false, "c")
		p.checkUpdates(0, "[b:1 c:1]")
	})
}

func TestHeldInstancesStayUnlessTheyDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startScripted(t)
		p.sendSnapshot(false, "a", "b")
		p.sendEvent("draining", "a", "draining", false)
		p.sendLease("held", &wire.Lease{ID: "a", Address: "a", Port: 1, State: "held", WasDraining: true}, false)
		p.sendEvent("held", "b", "held", false)
		p.checkUpdates(0, "[a:1 b:1][b:1]")
		p.sendEvent("updated", "b", "alive", true)
		p.sendEvent("updated", "a", "alive", false)
		p.checkUpdates(0, "[][a:1]")
	})
}

func TestSnapshotLeavesOutHeldInstancesThatDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startScripted(t)
		p.sendFrame(wire.EventSnapshot, wire.Snapshot{Type: wire.EventSnapshot, Revision: 1, Leases: []wire.Lease{
			{ID: "a", Address: "a", Port: 1, State: "held", WasDraining: true},
			{ID: "b", Address: "b", Port: 1, State: "held"},
		}})
		p.checkUpdates(0, "[b:1]")
	})
}

func TestEmptySnapshotNeedsGraceAndQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startScripted(t)
		p.sendSnapshot(false)
		p.checkUpdates(400*time.Millisecond, "error")
		p.sendEvent("registered", "a", "alive", false)
		p.checkUpdates(0, "[a:1]")
		p.hasQuorum.Store(true)
		p.breakStream()
		p.sendSnapshot(false)
		p.checkUpdates(emptyGrace-time.Second, "")
		p.hasQuorum.Store(false)
		p.checkUpdates(5*time.Minute, "")
		p.hasQuorum.Store(true)
		p.checkUpdates(2*maxPause, "[]")
	})
}

func TestOnlyAddressesThatOthersCanDialGetCalls(t *testing.T) {
	for address, want := range map[string]string{
		"web": "web:80", "fd00::1": "[fd00::1]:80", "[fd00::1]": "[fd00::1]:80", "0.0.0.0": "", "[::]": "",
		"192.0.2.5:8080": "192.0.2.5:80", "[fd00::1]:8080": "[fd00::1]:80",
		"shop/web-0": "shop/web-0:80", // for grpc.WithContextDialer
	} {
		if got := clientsdk.ReadyAddress(&wire.Lease{Address: address, Port: 80}); got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}

func TestTheServiceOfAnAgentIsAnInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startScripted(t)
		child := wire.Lease{ID: "web@n1", Address: "n1", Port: 1, State: "alive", Parent: &wire.Parent{ID: "agent:n1", Epoch: 1}}
		p.sendFrame(wire.EventSnapshot, wire.Snapshot{Leases: []wire.Lease{child}})
		p.checkUpdates(0, "[n1:1]")
	})
}
