package rollcalltest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// These tests of the SDK's locks need a real node. They are here because go mod tidy would
// otherwise download the server's dependencies for every program that imports the SDK.

func mustAcquire(t *testing.T, c *clientsdk.Client, options ...clientsdk.LockOption) *clientsdk.Lock {
	t.Helper()
	lock, err := c.Acquire(t.Context(), "job", options...)
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

func mustRelease(t *testing.T, lock *clientsdk.Lock) {
	t.Helper()
	if err := lock.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// awaitLock returns the first state of the lock "job" for which ok is true.
func awaitLock(t *testing.T, c *clientsdk.Client, ok func(*wire.Lock) bool) *wire.Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for lock, err := range c.WatchLock(ctx, "job") {
		if err != nil {
			t.Fatal(err)
		}
		if ok(lock) {
			return lock
		}
	}
	return nil
}

func TestLeadersTakeTurnsInOrderOfArrival(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session ", session), func(t *testing.T) {
			s := rollcalltest.New(t)
			c := s.Client(clientsdk.Config{Session: session, Namespace: "shop"})
			first := mustAcquire(t, c)
			var order []int // the lock protects it
			var done sync.WaitGroup
			var inside atomic.Int32
			for i := range 20 {
				done.Go(func() {
					err := c.Lead(t.Context(), "job", func(context.Context, uint64) error {
						defer inside.Add(-1)
						if inside.Add(1) > 1 {
							return errors.New("two leaders")
						}
						order = append(order, i)
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
				awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == i+1 })
			}
			mustRelease(t, first)
			done.Wait()
			if locks, err := admin.New(c).Locks(t.Context()); len(order) != 20 || !slices.IsSorted(order) || err != nil || len(locks) > 0 {
				t.Errorf("order %v, then %v, %v", order, locks, err)
			}
		})
	}
}

func TestTryAcquireRespectsTheLimit(t *testing.T) {
	c := rollcalltest.New(t).Client()
	two := clientsdk.LockLimit(2)
	first := mustAcquire(t, c, two, clientsdk.LockAddress("10.0.0.1:80"), clientsdk.LockMeta(map[string]string{"zone": "a"}))
	if _, err := c.TryAcquire(t.Context(), "job", two); err != nil {
		t.Fatal(err)
	}
	if _, err := c.TryAcquire(t.Context(), "job", two); !errors.Is(err, clientsdk.ErrLocked) || !strings.Contains(err.Error(), first.ID()) {
		t.Fatal(err)
	}
	lock, err := c.LockState(t.Context(), "job")
	if err != nil || len(lock.Holders) != 2 || lock.Waiting > 0 || lock.Holders[0].Port != 80 || lock.Holders[0].Meta["zone"] != "a" {
		t.Fatalf("%+v, %v", lock, err)
	}
	if locks, _ := admin.New(c).Locks(t.Context()); len(locks) != 1 || locks[0].Holders[0] != first.ID() {
		t.Errorf("%+v", locks)
	}
	mustRelease(t, first)
	mustRelease(t, first)
	if cause := context.Cause(first.Context()); cause == nil || errors.Is(cause, clientsdk.ErrLockLost) {
		t.Errorf("after the release: %v", cause)
	}
}

func TestLeadReportsALostLock(t *testing.T) {
	s := rollcalltest.New(t)
	c, own := s.Client(clientsdk.Config{Session: true}), errors.New("the job failed")
	for _, returned := range []error{nil, context.Canceled, own} {
		err := c.Lead(t.Context(), "job", func(ctx context.Context, epoch uint64) error {
			s.Expire(awaitLock(t, c, func(l *wire.Lock) bool { return l.Holders[0].Epoch == epoch }).Holders[0].ID)
			<-ctx.Done()
			return returned
		}, clientsdk.LockTTL(3*time.Second))
		if !errors.Is(err, clientsdk.ErrLockLost) || !errors.Is(err, clientsdk.ErrExpired) || errors.Is(err, own) != errors.Is(returned, own) {
			t.Errorf("run returned %v, Lead %v", returned, err)
		}
	}
	if err := c.Lead(t.Context(), "job", func(context.Context, uint64) error { return own }); !errors.Is(err, own) || errors.Is(err, clientsdk.ErrLockLost) {
		t.Error(err)
	}
}

func TestLeadReleasesAfterAPanic(t *testing.T) {
	c := rollcalltest.New(t).Client()
	defer func() {
		if _, err := c.TryAcquire(t.Context(), "job"); recover() == nil || err != nil {
			t.Error(err)
		}
	}()
	_ = c.Lead(t.Context(), "job", func(context.Context, uint64) error { panic("bug") })
}

func TestWaiterLeavesTheQueueOrJoinsItAgain(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client()
	mustAcquire(t, c)
	failed := make(chan error)
	wait := func(ctx context.Context) wire.Lease {
		go func() { _, err := c.Acquire(ctx, "job"); failed <- err }()
		return awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == 1 }).Waiters[0]
	}
	ctx, cancel := context.WithCancel(t.Context())
	first := wait(ctx)
	s.Expire(first.ID)
	// The waiter keeps its id if the lease has ended before the node answered the registration.
	awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == 1 && l.Waiters[0].Epoch > first.Epoch })
	cancel()
	if err := <-failed; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == 0 })

	if _, err := admin.New(c).Evict(t.Context(), wait(t.Context()).ID); err != nil {
		t.Fatal(err)
	}
	if err := <-failed; !errors.Is(err, clientsdk.ErrEvicted) {
		t.Error(err)
	}
}

func TestAcquireSaysWhyItFailed(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client()
	for name, option := range map[string]clientsdk.LockOption{
		"a\nb": clientsdk.LockLimit(1), "": clientsdk.LockLimit(1), "limit": clientsdk.LockLimit(-1),
		"ttl": clientsdk.LockTTL(time.Millisecond), "margin": clientsdk.LockStopMargin(6 * time.Second),
	} {
		if _, err := c.Acquire(t.Context(), name, option); !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("%q: %v", name, err)
		}
	}
	s.Disconnect(c)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := c.Acquire(ctx, "job"); !errors.Is(err, context.DeadlineExceeded) || !transport.IsUnreachable(err) {
		t.Error(err)
	}
}

func TestLockIsTakenInTheNamespaceOfTheEnvironment(t *testing.T) {
	s := rollcalltest.New(t)
	t.Setenv("ROLLCALL_NS", "shop")
	lock := mustAcquire(t, s.Client(clientsdk.ConfigFromEnv()))

	state, err := s.Client(clientsdk.Config{Namespace: "shop"}).LockState(t.Context(), "job")
	if err != nil || len(state.Holders) != 1 || state.Holders[0].ID != lock.ID() {
		t.Errorf("got %+v and %v, want the holder %s", state, err, lock.ID())
	}

	// A configuration that does not come from the environment stays in the default namespace.
	if _, err := s.Client().TryAcquire(t.Context(), "job"); err != nil {
		t.Errorf("got %v, want a free lock", err)
	}
}

func TestWaitingForTheEnclosingLockIsLoggedWithoutALogger(t *testing.T) {
	s := rollcalltest.New(t)
	logged := make(lines, 100)
	defer log.SetOutput(log.Writer())
	log.SetOutput(logged)
	t.Setenv("ROLLCALL_ADDR", s.URL)
	t.Setenv("ROLLCALL_LOCK", "job")
	c, _ := clientsdk.New(clientsdk.ConfigFromEnv())
	defer c.Close()
	mustAcquire(t, c)
	go func() { _, _ = c.Acquire(t.Context(), "job") }()
	if line := <-logged; !strings.Contains(line, "not reentrant") {
		t.Error(line)
	}
}

type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestCloseEndsHoldersWaitersAndWatches(t *testing.T) {
	c := rollcalltest.New(t).Client()
	holder, failed := mustAcquire(t, c), make(chan error)
	go func() { _, err := c.Acquire(t.Context(), "job"); failed <- err }()
	awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == 1 })
	next, stop := iter.Pull2(c.WatchLock(t.Context(), "job"))
	defer stop()
	if _, err, _ := next(); err != nil {
		t.Fatal(err)
	}
	c.Close()
	_, watchErr, _ := next()
	for _, err := range []error{context.Cause(holder.Context()), <-failed, watchErr} {
		if !errors.Is(err, clientsdk.ErrClosed) {
			t.Error(err)
		}
	}
}

func TestWatchLockResumesAfterAnOutage(t *testing.T) {
	s := rollcalltest.New(t)
	watcher := s.Client()
	next, stop := iter.Pull2(watcher.WatchLock(t.Context(), "job"))
	defer stop()
	if lock, err, _ := next(); err != nil || len(lock.Holders) > 0 {
		t.Fatal(lock, err)
	}
	s.Disconnect(watcher)
	holder := mustAcquire(t, s.Client())
	defer time.AfterFunc(time.Second, func() { s.Reconnect(watcher) }).Stop()
	if lock, err, _ := next(); err != nil || lock.Holders[0].ID != holder.ID() {
		t.Fatal(lock, err)
	}
}
