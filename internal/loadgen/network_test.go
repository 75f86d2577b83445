package loadgen

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/peer/peertest"
)

// latency is how long data take in each direction. Without it, a closed loop would
// never let the clock of a bubble advance.
const latency = time.Millisecond

var (
	fakeHosts     sync.Map // *fakeHost by address
	fakeHostCount atomic.Int64
)

// fakeHost is an address on an in-memory network. It works only in a synctest bubble.
type fakeHost struct {
	peertest.Host
	addr string
}

// newFakeHost returns a host that refuses connections until it listens.
func newFakeHost(t *testing.T) *fakeHost {
	network := peertest.NewMemory()
	network.SetLatency(func(_, _ string) time.Duration { return latency })
	name := fmt.Sprintf("node%d.test", fakeHostCount.Add(1))
	h := &fakeHost{network.Host(name), name + ":7700"}

	fakeHosts.Store(h.addr, h)
	t.Cleanup(func() {
		fakeHosts.Delete(h.addr)
		time.Sleep(time.Second) // the clock stops with the test, so let sleeping handlers finish first
	})
	return h
}

func (h *fakeHost) url() string { return "http://" + h.addr }

func (h *fakeHost) listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := h.Listen(h.addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// serve serves on a new fake host until the test ends, and returns its URL.
func serve(t *testing.T, handler http.Handler) string {
	host, server := newFakeHost(t), &http.Server{Handler: handler}
	l := host.listen(t)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return host.url()
}

// dialFakeHost replaces dialTCP. Other addresses are real, for benchmarks.
func dialFakeHost(ctx context.Context, network, addr string) (net.Conn, error) {
	if h, ok := fakeHosts.Load(addr); ok {
		return h.(*fakeHost).Dial(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}
