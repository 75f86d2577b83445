package api

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// countingNode counts how often its replica is read. Reads wait until release is
// closed.
type countingNode struct {
	*lockedNode
	release chan struct{}
	mu      sync.Mutex
	views   int
}

func (c *countingNode) View(f func(*registry.Replica, time.Duration)) {
	<-c.release
	c.mu.Lock()
	c.views++
	c.mu.Unlock()
	c.lockedNode.View(f)
}

func newCountingNode(t *testing.T, leases int) (*countingNode, *Server) {
	t.Helper()
	c := &countingNode{lockedNode: &lockedNode{filled: newFilled(leases, 0)}, release: make(chan struct{})}
	s, err := New(Config{Node: c})
	if err != nil {
		t.Fatal(err)
	}
	return c, s
}

// readAll reads all remaining parts of a snapshot.
func (sn *snapshot) readAll(t *testing.T) (parts []string) {
	for {
		p, err := sn.next()
		if err != nil {
			t.Error(err)
			return parts
		}
		parts = append(parts, string(p.raw))
		sn.snapshots.release(p)
		if !p.more {
			return parts
		}
	}
}

// TestSnapshotsAreShared checks that equal watches which begin at once share the parts
// of one snapshot, and that each gets all of them.
func TestSnapshotsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases, watches = 2_500, 50
		c, s := newCountingNode(t, leases)
		var clients sync.WaitGroup
		got := make([][]string, watches)
		for i := range watches {
			clients.Go(func() {
				sn, err := s.beginSnapshot(caller{}.tenant(), watch.Filter{NS: "default", Service: "web"}, false)
				if err != nil {
					t.Error(err)
					return
				}
				got[i] = sn.readAll(t)
			})
		}
		synctest.Wait()
		close(c.release)
		clients.Wait()
		// A watch that began while the first part was being read may have needed another.
		if c.views > 2*3 {
			t.Errorf("%d watches read the replica %d times", watches, c.views)
		}
		for _, parts := range got {
			if len(parts) != 3 || strings.Count(strings.Join(parts, ""), `"id":`) != leases || !slices.Equal(parts, got[0]) {
				t.Fatalf("%d parts with %d leases", len(parts), strings.Count(strings.Join(parts, ""), `"id":`))
			}
		}
		time.Sleep(2 * maxPartAge)
		other, err := s.beginSnapshot(caller{}.tenant(), watch.Filter{NS: "default", ID: someID(7)}, false)
		if err != nil {
			t.Fatal(err)
		}
		if parts := other.readAll(t); len(parts) != 1 || strings.Count(parts[0], `"id":`) != 1 {
			t.Errorf("one lease: %q", parts)
		}
		if s.snapshots.bytes != s.snapshots.keptBytes || s.snapshots.bytes > 1_000 || len(s.snapshots.parts) != 1 || len(s.snapshots.waiting) != 0 {
			t.Errorf("%d bytes are left, of which %d are kept, in %d parts", s.snapshots.bytes, s.snapshots.keptBytes, len(s.snapshots.parts))
		}
	})
}

// TestSnapshotHasAllEarlierWrites checks that a snapshot has every write that was
// applied before it was requested, even if an equal one is kept.
func TestSnapshotHasAllEarlierWrites(t *testing.T) {
	c, s := newCountingNode(t, 0)
	close(c.release)
	for i := range 100 {
		c.write(someGrant(i))
		sn, err := s.beginSnapshot(caller{}.tenant(), watch.Filter{NS: "default"}, false)
		if err != nil {
			t.Fatal(err)
		}
		if parts := sn.readAll(t); strings.Count(parts[0], `"id":`) != i+1 {
			t.Fatalf("after %d grants: %s", i+1, parts[0])
		}
	}
}

// TestUnreadSnapshotsAreBounded checks that new snapshots wait for a short time, and
// are then refused, while the parts that slow clients have not read take too much
// memory.
func TestUnreadSnapshotsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCountingNode(t, 10)
		close(c.release)
		s.snapshots.bytes += maxPartBytes
		begin := func() error {
			_, err := s.beginSnapshot(caller{}.tenant(), watch.Filter{NS: "default"}, false)
			return err
		}
		if err := begin(); err != nil { // the limit was not exceeded yet
			t.Fatal(err)
		}
		if err := begin(); !errors.Is(err, ErrOverloaded) {
			t.Errorf("above the memory limit: %v", err)
		}
		time.AfterFunc(time.Second, func() {
			s.snapshots.mu.Lock()
			defer s.snapshots.mu.Unlock()
			s.snapshots.bytes -= maxPartBytes
			s.snapshots.memoryFreed.Broadcast()
		})
		if err := begin(); err != nil {
			t.Errorf("below the memory limit again: %v", err)
		}
	})
}

// TestSnapshotsTimeOutTogether checks that different snapshots which wait for memory
// are all refused within partMemoryTimeout, and not one after the other.
func TestSnapshotsTimeOutTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCountingNode(t, 100)
		close(c.release)
		s.snapshots.bytes += maxPartBytes + 1
		var clients sync.WaitGroup
		for i := range 100 {
			clients.Go(func() {
				start := time.Now()
				_, err := s.beginSnapshot(caller{}.tenant(), watch.Filter{NS: "default", ID: someID(i)}, false)
				if waited := time.Since(start); !errors.Is(err, ErrOverloaded) || waited > partMemoryTimeout {
					t.Errorf("after %v: %v", waited, err)
				}
			})
		}
		clients.Wait()
	})
}

// lockedNode is a filled node with a lock, so that its replica may be read and written
// concurrently, as in a store.
type lockedNode struct {
	*filled
	mu  sync.RWMutex
	hub *watch.Hub
}

func (s *lockedNode) View(look func(*registry.Replica, time.Duration)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	look(s.replica, 0)
}

func (s *lockedNode) Hub() *watch.Hub { return s.hub }

// write applies one command. It returns how long that took, including the wait for
// readers.
func (s *lockedNode) write(cmd registry.Command) time.Duration {
	began := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.apply(cmd)
	return time.Since(began)
}

// discardWriter is a response writer that counts the bytes and discards them.
type discardWriter struct {
	header http.Header
	status int
	bytes  int
}

func (n *discardWriter) Header() http.Header               { return n.header }
func (n *discardWriter) WriteHeader(status int)            { n.status = status }
func (n *discardWriter) Write(b []byte) (int, error)       { n.bytes += len(b); return len(b), nil }
func (n *discardWriter) Flush()                            {}
func (n *discardWriter) SetWriteDeadline(time.Time) error  { return nil }
func (n *discardWriter) SetReadDeadline(_ time.Time) error { return nil }

// BenchmarkWatchesBegin measures 200 watches that begin at once on a service with
// 10,000 leases, as after a failover. Meanwhile a command is applied every millisecond,
// of which it reports the slowest.
func BenchmarkWatchesBegin(b *testing.B) {
	const leases, watches = 10_000, 200
	node := &lockedNode{filled: newFilled(leases, 0)}
	var err error
	node.hub, err = watch.New(watch.Config{
		Encode: EncodeEvent,
		Revision: func() (revision uint64) {
			node.View(func(r *registry.Replica, _ time.Duration) { revision = r.Revision() })
			return
		},
		Log: func(uint64, int) ([]registry.Event, uint64, bool) { return nil, 0, true },
	})
	if err != nil {
		b.Fatal(err)
	}
	server, err := New(Config{Node: node})
	if err != nil {
		b.Fatal(err)
	}
	var slowest atomic.Int64
	end := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-end:
				return
			case <-tick.C:
				slowest.Store(max(slowest.Load(), int64(node.write(someGrant(i%leases)))))
			}
		}
	})
	b.ReportAllocs()
	for b.Loop() {
		var clients sync.WaitGroup
		for range watches {
			clients.Go(func() {
				r, err := http.NewRequest(http.MethodGet, "http://localhost"+wire.PathWatch+"?service=web", nil)
				if err != nil {
					b.Error(err)
					return
				}
				w := &discardWriter{header: http.Header{}}
				if server.Handler().ServeHTTP(w, r); w.bytes < 300*leases {
					b.Errorf("status %d, %d bytes", w.status, w.bytes)
				}
			})
		}
		clients.Wait()
	}
	close(end)
	writer.Wait()
	b.ReportMetric(float64(slowest.Load())/1e6, "ms/slowest-write")
	b.ReportMetric(float64(watches)*float64(b.N)/b.Elapsed().Seconds(), "watches/s")
}
