package clientsdk

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"go.uber.org/goleak"
)

// testTTL is the TTL of most leases in tests. T/24, the shortest time that pace uses, is
// then 500 ms.
const testTTL = 12 * time.Second

// ownTestAddress is the address of this machine in the tests.
const ownTestAddress = "192.0.2.1"

var endpoints = []string{"http://n1", "http://n2", "http://n3"}

// bubble runs f in virtual time with a cluster and a client. The test can make the client's
// clock jump ahead, as if the machine had slept.
func bubble(t *testing.T, f func(t *testing.T, b *bench)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bench{cluster: newCluster()}
		b.client = b.dial(t, endpoints...)
		f(t, b)
		_ = b.client.Close()
	})
}

// bench has the cluster and the client of a test.
type bench struct {
	*cluster
	client *Client
	route  *route       // of client
	slept  atomic.Int64 // nanoseconds for which the machine has slept
}

// route leads to the cluster, unless a test puts something in between.
type route struct{ http.RoundTripper }

// dial makes a client of the cluster. It begins with the first endpoint.
func (b *bench) dial(t *testing.T, ends ...string) *Client {
	t.Helper()
	way := &route{b.cluster}
	b.route = cmp.Or(b.route, way)
	c, err := New(Config{Endpoints: ends, Transport: way})
	if err != nil {
		t.Fatalf("new client: %v", err)
	}
	c.transport.Endpoints.Position.Store(0)
	start := time.Now()
	c.clock.Boot = func() time.Duration {
		return time.Since(start) + time.Duration(b.slept.Load())
	}
	c.transport.Clock = c.clock
	c.ownAddress = func(context.Context, *url.URL) string { return ownTestAddress }
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// suspend makes the machine of the client sleep for d: the cluster and the boot clock move
// on, and package time does not.
func (b *bench) suspend(d time.Duration) {
	b.slept.Add(int64(d))
	b.with(func(c *cluster) { c.skew += d })
}

// with runs f while it holds the lock of the cluster.
func (c *cluster) with(f func(*cluster)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c)
}

// all calls f for every node.
func (c *cluster) all(f func(*modelNode)) {
	c.with(func(c *cluster) {
		for _, n := range c.nodes {
			f(n)
		}
	})
}

func (c *cluster) node(name string, f func(*modelNode)) {
	c.with(func(c *cluster) { f(c.nodes[name]) })
}

// record returns all requests so far with this method.
func (c *cluster) record(method string) []hit {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.hits), func(h hit) bool { return h.method != method })
}

func (c *cluster) forgetHits() { c.with(func(c *cluster) { c.hits = nil }) }

// lease returns a copy of the lease that the cluster has for an id.
func (c *cluster) lease(id string) (l modelLease) {
	c.with(func(c *cluster) {
		c.bury()
		if found := c.leases[id]; found != nil {
			l = *found
		}
	})
	return l
}

func (c *cluster) sorted() []*modelLease {
	return slices.SortedFunc(maps.Values(c.leases), func(a, b *modelLease) int { return cmp.Compare(a.id, b.id) })
}

// register registers web-1 with testTTL.
func (b *bench) register(t *testing.T, change func(*Registration)) *Lease {
	t.Helper()
	reg := Registration{ID: "web-1", Service: "web", TTL: testTTL}
	if change != nil {
		change(&reg)
	}
	l, err := b.client.Register(t.Context(), reg)
	if err != nil {
		t.Fatalf("register: %v", err)
	}
	return l
}

// pass waits for d in virtual time, and until all goroutines are idle.
func pass(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	<-timer.C
	synctest.Wait()
}

// journal collects the arguments of callbacks.
type journal[T any] struct {
	mu    sync.Mutex
	lines []T
}

func (j *journal[T]) add(v T) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, v)
}

func (j *journal[T]) all() []T {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.lines)
}

// done reports whether a lease has ended.
func done(l *Lease) bool {
	select {
	case <-l.Done():
		return true
	default:
		return false
	}
}

func background() context.Context { return context.Background() }

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	goleak.VerifyTestMain(m)
}

// captureDefaultLog collects all that slog.Default gets until the test ends.
func captureDefaultLog(t *testing.T) *syncBuffer {
	logged, previous := new(syncBuffer), slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelDebug})))
	t.Cleanup(func() { slog.SetDefault(previous) })
	return logged
}

// logTo replaces the logger of the client.
func (b *bench) logTo(log *slog.Logger) { b.client.log, b.client.transport.Log = log, log }

// What the tests expect of the transport.
const (
	checkLimit          = 2 * time.Second
	slowAfter           = time.Second
	linkSilence         = 45 * time.Second
	maxSilence          = 45 * time.Second
	idleTimeout         = 30 * time.Second
	tokenFileEvery      = time.Second
	maxTries            = 8
	maxDenials          = 3
	maxBackgroundFrames = wire.MaxInFlight / 4
	secretPrefix        = "rcsecret_"
)

// deadline returns the time at which Valid becomes false without a renewal.
func (l *Lease) deadline() time.Time {
	h := l.currentHold()
	return time.Now().Round(0).Add(h.ttl - l.client.clock.Since(h.base))
}
