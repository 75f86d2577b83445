package balancer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// registry is a node whose one watch the test writes.
type registry struct {
	view     *clientsdk.View
	events   *io.PipeReader
	writer   *io.PipeWriter
	revision uint64
}

func startRegistry(t testing.TB) *registry {
	r := &registry{}
	r.events, r.writer = io.Pipe()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{"http://n1"}, Transport: r})
	must(t, err)
	t.Cleanup(func() { r.writer.Close(); client.Close() })
	r.view, err = client.StartView(clientsdk.Query{Service: "web"})
	must(t, err)
	return r
}

func (r *registry) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path != wire.PathWatch {
		return nil, errors.New("only watches work")
	}
	body, writer := io.Pipe()
	go func() { _, err := io.Copy(writer, r.events); writer.CloseWithError(err) }()
	context.AfterFunc(req.Context(), func() { writer.Close() })
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {wire.TypeEvents}}, Body: body}, nil
}

// send returns when the view has changed.
func (r *registry) send(kind string, v any) {
	_, changed := r.view.List()
	data, _ := json.Marshal(v)
	fmt.Fprintf(r.writer, "event: %s\ndata: %s\n\n", kind, data)
	<-changed
}

func (r *registry) list(leases ...wire.Lease) {
	r.send(wire.EventSnapshot, wire.Snapshot{Revision: r.revision, Leases: leases})
}

func (r *registry) update(l wire.Lease) {
	r.revision++
	r.send("updated", wire.Event{Revision: r.revision, ID: l.ID, Lease: &l})
}

func (r *registry) remove(id string) {
	r.revision++
	r.send("left", wire.Event{Revision: r.revision, ID: id, Certificate: &wire.Certificate{}})
}

func lease(host, state string) wire.Lease {
	return wire.Lease{ID: host, Address: host, Port: 80, State: state}
}

// The ways in which a host of a bench fails, besides a status.
const (
	refuses    = -iota - 1 // connections
	blackHole              // never accepts a connection
	hangs                  // after it has read the request
	disconnect             // after it has read the request
)

// bench has a balanced client, and a network in memory on which every host runs a server.
type bench struct {
	*registry
	t         *testing.T
	transport *Transport
	client    *http.Client
	conns     chan net.Conn

	mu     sync.Mutex
	faults map[string]int // by host
	hits   map[string]int // requests and failed dials, by host
}

// withBench runs f in virtual time, with these hosts alive.
func withBench(t *testing.T, config Config, hosts string, f func(*testing.T, *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{registry: startRegistry(t), t: t, conns: make(chan net.Conn), faults: map[string]int{}, hits: map[string]int{}}
		server := &http.Server{Handler: b, ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, hostConn{}, c.(hostConn).host)
		}}
		go func() { _ = server.Serve(b) }()
		defer server.Close()
		config.Transport = &http.Transport{DialContext: b.dial}
		var err error
		b.transport, err = New(b.view, config)
		must(t, err)
		b.client = &http.Client{Transport: b.transport}
		defer b.client.CloseIdleConnections()
		var leases []wire.Lease
		for host := range strings.FieldsSeq(hosts) {
			leases = append(leases, lease(host, "alive"))
		}
		if synctest.Wait(); leases != nil {
			b.list(leases...)
		}
		f(t, b)
	})
}

type hostConn struct {
	net.Conn
	host string
}

func (b *bench) Accept() (net.Conn, error) {
	if c, ok := <-b.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (b *bench) Close() error   { close(b.conns); return nil }
func (b *bench) Addr() net.Addr { return &net.TCPAddr{} }

func (b *bench) fail(host string, fault int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults[host] = fault
}

func (b *bench) hit(host string, dial bool) (fault int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if fault = b.faults[host]; !dial || fault == refuses || fault == blackHole {
		b.hits[host]++
	}
	return fault
}

// takeHits returns the hits since its last call.
func (b *bench) takeHits() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer clear(b.hits)
	return maps.Clone(b.hits)
}

func (b *bench) wantHits(want string) {
	b.t.Helper()
	if got := fmt.Sprint(b.takeHits()); got != "map["+want+"]" {
		b.t.Fatalf("hits %s, want %s", got, want)
	}
}

func (b *bench) dial(ctx context.Context, _, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	switch b.hit(host, true) {
	case refuses:
		return nil, errors.New("connection refused")
	case blackHole:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	b.conns <- hostConn{far, host}
	return near, nil
}

// ServeHTTP responds with the host that was dialed, the Host header and the body.
func (b *bench) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	host := r.Context().Value(hostConn{}).(string)
	body, _ := io.ReadAll(r.Body)
	switch fault := b.hit(host, false); {
	case fault == hangs:
		<-r.Context().Done()
	case fault == disconnect:
		panic(http.ErrAbortHandler)
	case fault > 0:
		w.WriteHeader(fault)
	case r.URL.Query().Has("to"):
		http.Redirect(w, r, r.URL.Query().Get("to"), http.StatusFound)
	default:
		fmt.Fprintf(w, "%s %s %s", host, r.Host, body)
	}
}

func (b *bench) request(method, url string, body io.Reader) *http.Request {
	req, err := http.NewRequestWithContext(b.t.Context(), method, url, body)
	must(b.t, err)
	return req
}

// do returns the body of a good response, or else the status or "error".
func (b *bench) do(req *http.Request) string {
	res, err := b.client.Do(req)
	if err != nil {
		return "error"
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Sprint(res.StatusCode)
	}
	body, _ := io.ReadAll(res.Body)
	return strings.TrimSpace(string(body))
}

// get sends n requests, and returns how many of them failed.
func (b *bench) get(n int) (failed int) {
	for range n {
		if !strings.HasSuffix(b.do(b.request(http.MethodGet, "http://web/", nil)), " web") {
			failed++
		}
	}
	return failed
}

// trackedBody is a body without GetBody, which cannot be read after Close.
type trackedBody struct {
	io.Reader
	closes atomic.Int32
}

func (b *trackedBody) Read(p []byte) (int, error) {
	if b.closes.Load() > 0 {
		return 0, io.ErrClosedPipe
	}
	return b.Reader.Read(p)
}

func (b *trackedBody) Close() error { b.closes.Add(1); return nil }
