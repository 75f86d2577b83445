package snapshot

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/watch"
)

// countingNode counts how often its replica is read. Reads wait until release is
// closed.
type countingNode struct {
	*backendtest.Node
	release chan struct{}
	mu      sync.Mutex
	views   int
}

func (c *countingNode) View(f func(*registry.Replica, time.Duration)) {
	<-c.release
	c.mu.Lock()
	c.views++
	c.mu.Unlock()
	c.Node.View(f)
}

func newCountingNode(t *testing.T, leases int) (*countingNode, *Reader) {
	t.Helper()
	c := &countingNode{Node: backendtest.New(leases), release: make(chan struct{})}
	return c, NewReader(newService(t, ops.Config{Node: c}))
}

func newService(t testing.TB, c ops.Config) *ops.Service {
	t.Helper()
	s, err := ops.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// readAll reads all remaining parts of a snapshot.
func (sn *Snapshot) readAll(t *testing.T) (parts []string) {
	for {
		p, err := sn.Next()
		if err != nil {
			t.Error(err)
			return parts
		}
		parts = append(parts, string(p.Raw))
		sn.reader.Release(p)
		if !p.More {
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
				sn, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default", Service: "web"}, false)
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
		other, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default", ID: backendtest.Grant(7).ID}, false)
		if err != nil {
			t.Fatal(err)
		}
		if parts := other.readAll(t); len(parts) != 1 || strings.Count(parts[0], `"id":`) != 1 {
			t.Errorf("one lease: %q", parts)
		}
		if held := s.Budgets.Lists.Bytes(); held != 0 || s.keptBytes != 0 || len(s.parts) != 0 || len(s.waiting) != 0 {
			t.Errorf("%d bytes are held, and %d are kept in %d parts", held, s.keptBytes, len(s.parts))
		}
	})
}

// TestSnapshotHasAllEarlierWrites checks that a snapshot has every write that was
// applied before it was requested, even if an equal one is kept.
func TestSnapshotHasAllEarlierWrites(t *testing.T) {
	c, s := newCountingNode(t, 0)
	close(c.release)
	for i := range 100 {
		c.Apply(backendtest.Grant(i))
		sn, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default"}, false)
		if err != nil {
			t.Fatal(err)
		}
		if parts := sn.readAll(t); strings.Count(parts[0], `"id":`) != i+1 {
			t.Fatalf("after %d grants: %s", i+1, parts[0])
		}
	}
}

// exhaust uses up the budget of a caller, until the hold is released.
func exhaust(s *Reader, who budget.Caller) *budget.Hold {
	hold := s.Budgets.Lists.For(who)
	hold.Force(64 << 20)
	return &hold
}

// TestUnreadSnapshotsAreBounded checks that new snapshots wait for a short time, and
// are then refused, while the parts that slow clients have not read take too much
// memory.
func TestUnreadSnapshotsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCountingNode(t, 1000)
		close(c.release)
		begin := func() error {
			sn, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default"}, false)
			if err == nil {
				_, err = sn.Next() // and never released
			}
			return err
		}
		hold := exhaust(s, budget.Caller{})
		if err := begin(); !errors.As(err, new(*problem.RateLimitError)) {
			t.Errorf("above the memory limit: %v", err)
		}
		time.AfterFunc(time.Second, hold.Release)
		if err := begin(); err != nil {
			t.Errorf("below the memory limit again: %v", err)
		}
		for n := 0; begin() == nil; n++ {
			if n > 200 {
				t.Fatal("unread parts do not count")
			}
		}
	})
}

// TestSnapshotsTimeOutTogether checks that different snapshots which wait for memory
// are all refused within seconds, and not one after the other.
func TestSnapshotsTimeOutTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCountingNode(t, 100)
		close(c.release)
		exhaust(s, budget.Caller{})
		var clients sync.WaitGroup
		for i := range 100 {
			clients.Go(func() {
				start := time.Now()
				_, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default", ID: backendtest.Grant(i).ID}, false)
				if waited := time.Since(start); !errors.As(err, new(*problem.RateLimitError)) || waited > 5*time.Second {
					t.Errorf("after %v: %v", waited, err)
				}
			})
		}
		clients.Wait()
	})
}

func TestUnreadSnapshotsDelayOnlyTheirCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewReader(newService(t, ops.Config{Node: backendtest.New(10)}))
		slow := budget.Caller{Token: "slow"}
		exhaust(s, slow)
		refused := make(chan error, cap(s.turns))
		for range cap(refused) {
			go func() {
				_, err := s.Begin(slow, watch.Filter{NS: "default"}, false)
				refused <- err
			}()
		}
		synctest.Wait()
		start := time.Now()
		if _, err := s.Begin(budget.Caller{Token: "other"}, watch.Filter{NS: "default"}, false); err != nil || time.Since(start) > 0 {
			t.Errorf("another caller waited %v: %v", time.Since(start), err)
		}
		for range cap(refused) {
			if err := <-refused; !errors.As(err, new(*problem.RateLimitError)) {
				t.Errorf("over its budget: %v", err)
			}
		}
	})
}

// A snapshot that is read after other writes must not differ from one that is read at once.
func TestLaterPartsShowTheSnapshotsRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCountingNode(t, 1_200)
		close(c.release)
		begin := func() *Snapshot {
			sn, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default", Service: "web"}, false)
			if err != nil {
				t.Fatal(err)
			}
			return sn
		}
		want, late := begin().readAll(t), begin()
		id := func(i int) string { return backendtest.Grant(i).ID }
		c.Apply(
			&registry.Patch{NS: "default", ID: id(3), Epoch: 4, State: new(lease.Draining)},
			&registry.Evict{NS: "default", ID: id(1_100)}, backendtest.Grant(1_101), backendtest.Grant(1_200),
		)
		time.Sleep(maxPartAge)
		for _, ended := range []int{1_100, 1_101} { // no time is left of them
			before, after, _ := strings.Cut(want[1], id(ended))
			want[1] = before + id(ended) + strings.Replace(after, `"expires_in_ms":10000`, `"expires_in_ms":0`, 1)
		}
		if got := late.readAll(t); !slices.Equal(got, want) {
			t.Error("the parts differ")
		}
	})
}

// Large parts leave at a rate, also to clients that never finish reading them, but none waits
// longer than maxPause. Small parts do not wait behind them.
func TestLargePartsArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const watches, perSecond = 100, 10
		c, s := newCountingNode(t, 200)
		close(c.release)
		var sent atomic.Int64
		start := func(f watch.Filter, n int) {
			for range n {
				go func() {
					sn, err := s.Begin(budget.Caller{}, f, false)
					if err == nil {
						_, err = sn.Next()
					}
					if err != nil {
						t.Error(err)
					}
					sent.Add(1)
				}()
			}
			synctest.Wait()
		}
		first, err := s.Begin(budget.Caller{}, watch.Filter{NS: "default"}, false)
		if err != nil {
			t.Fatal(err)
		}
		s.pace.SetLimit(rate.Limit(perSecond * first.size))
		s.pace.AllowN(time.Now(), burstBytes)
		start(watch.Filter{NS: "default"}, watches)
		start(watch.Filter{NS: "default", Tags: []string{"us"}}, 3)
		for _, step := range []struct {
			pause time.Duration
			want  int64
		}{{0, 3}, {1050 * time.Millisecond, 3 + perSecond}, {maxPause - time.Second, 3 + watches}} {
			time.Sleep(step.pause)
			if synctest.Wait(); sent.Load() != step.want {
				t.Errorf("%d parts were sent, want %d", sent.Load(), step.want)
			}
		}
	})
}
