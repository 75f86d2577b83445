package api_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/registry"
)

// lockRivals are two clients of one node, in virtual time.
type lockRivals struct {
	*testing.T
	node       *node
	own, other *clientsdk.Client
	link       *lossyLink // of own
	began      time.Time
}

func withRivals(t *testing.T, name string, test func(r lockRivals)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n, c := newLockServer(t)
			n.keepTime(t)
			own, link := c.lossySDK()
			other, _ := c.lossySDK()
			test(lockRivals{t, n, own, other, link, time.Now()})
		})
	})
}

func (r lockRivals) acquire(options ...clientsdk.LockOption) *clientsdk.Lock {
	r.Helper()
	lock, err := r.own.Acquire(r.Context(), "job", options...)
	if err != nil {
		r.Fatal(err)
	}
	return lock
}

// wantSuccessor checks when the other client gets the lock, in seconds since the start.
func (r lockRivals) wantSuccessor(from, to float64) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Minute)
	defer cancel()
	_, err := r.other.Acquire(ctx, "job")
	if at := time.Since(r.began).Seconds(); err != nil || at < from || at > to {
		r.Errorf("the successor started after %v s, want %v to %v: %v", at, from, to, err)
	}
}

// loseInOutage returns a lost lock whose lease has survived.
func (r lockRivals) loseInOutage() *clientsdk.Lock {
	lock := r.acquire(clientsdk.LockStopMargin(5 * time.Second))
	r.link.refuses.Store(true)
	<-lock.Context().Done()
	r.link.refuses.Store(false)
	return lock
}

func TestAcquireAfterALoss(t *testing.T) {
	withRivals(t, "is refused until the release", func(r lockRivals) {
		lost := r.loseInOutage()
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		_, early := r.own.TryAcquire(ctx, "job")
		_, waited := r.own.Acquire(ctx, "job")
		_, late := r.own.TryAcquire(ctx, "job")
		for _, err := range []error{early, waited, late, r.own.Lead(ctx, "job", nil)} {
			if !errors.Is(err, clientsdk.ErrLockNotReleased) || time.Since(r.began) != 10*time.Second {
				r.Errorf("after %v: %v", time.Since(r.began), err)
			}
		}
		time.Sleep(time.Second)
		if _, err := r.own.TryAcquire(ctx, "job"); !errors.Is(err, clientsdk.ErrLocked) || !errors.Is(err, clientsdk.ErrLockNotReleased) {
			r.Errorf("TryAcquire after the margin: %v", err)
		}
		if _, err := r.own.Acquire(ctx, "another"); err != nil {
			r.Error(err)
		}
		_ = lost.Release(ctx)
		r.acquire()
	})
	withRivals(t, "waits if another goroutine releases in time", func(r lockRivals) {
		lost, next := r.loseInOutage(), acquireLater(r.T, r.other)
		time.AfterFunc(4*time.Second, func() { _ = lost.Release(r.Context()) })
		time.AfterFunc(20*time.Second, func() { _ = (<-next).Release(r.Context()) })
		r.acquire()
	})
	withRivals(t, "waits if the lease has ended", func(r lockRivals) {
		lost := r.acquire()
		r.node.do(&registry.Evict{NS: "default", ID: lost.ID()})
		<-lost.Context().Done()
		r.acquire()
	})
}

func TestLockHealth(t *testing.T) {
	stuck := errors.New("stuck")
	failWhile := func(failing *atomic.Bool) clientsdk.LockOption {
		failing.Store(true)
		return clientsdk.LockHealth(func(context.Context) error {
			if failing.Load() {
				return stuck
			}
			return nil
		})
	}
	withRivals(t, "a loss is final", func(r lockRivals) {
		var failing atomic.Bool
		lock := r.acquire(failWhile(&failing))
		time.Sleep(7501 * time.Millisecond)
		if cause := context.Cause(lock.Context()); !errors.Is(cause, clientsdk.ErrLockLost) || !errors.Is(cause, stuck) {
			r.Error(cause)
		}
		failing.Store(false)
		r.wantSuccessor(10, 10.3)
	})
	withRivals(t, "a check that hangs has failed", func(r lockRivals) {
		lock := r.acquire(clientsdk.LockStopMargin(5*time.Second), clientsdk.LockHealth(func(context.Context) error { <-r.Context().Done(); return nil }))
		r.wantSuccessor(10, 10.3)
		if cause := context.Cause(lock.Context()); !errors.Is(cause, clientsdk.ErrHealthTimeout) {
			r.Error(cause)
		}
	})
	withRivals(t, "a check that hangs does not block Close", func(r lockRivals) {
		hang, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		<-r.acquire(clientsdk.LockHealth(func(context.Context) error { <-hang.Done(); return nil })).Context().Done()
		if _ = r.own.Close(); hang.Err() != nil {
			r.Error("Close waited for the check")
		}
	})
	withRivals(t, "a short failure is tolerated", func(r lockRivals) {
		var failing atomic.Bool
		lock := r.acquire(failWhile(&failing))
		time.Sleep(7300 * time.Millisecond)
		failing.Store(false)
		if time.Sleep(time.Minute); lock.Context().Err() != nil {
			r.Error(context.Cause(lock.Context()))
		}
	})
	withRivals(t, "only running work is checked", func(r lockRivals) {
		first := <-acquireLater(r.T, r.other)
		time.AfterFunc(30*time.Second, func() { _ = first.Release(r.Context()) })
		lock := r.acquire(failWhile(new(atomic.Bool)), clientsdk.LockMinHold(30*time.Second), clientsdk.LockMaxHold(time.Second))
		go func() { _ = lock.Release(r.Context()) }()
		r.wantSuccessor(60, 60)
	})
}

func TestLockMaxHold(t *testing.T) {
	limit := clientsdk.LockMaxHold(30 * time.Second)
	withRivals(t, "work that stops hands the lock on", func(r lockRivals) {
		err := r.own.Lead(r.Context(), "job", func(ctx context.Context, _ uint64) error { <-ctx.Done(); return ctx.Err() }, limit)
		if !errors.Is(err, clientsdk.ErrLockLost) || !errors.Is(err, clientsdk.ErrMaxHold) {
			r.Error(err)
		}
		r.wantSuccessor(30, 30)
	})
	withRivals(t, "work that hangs after a cancellation expires", func(r lockRivals) {
		ctx, cancel := context.WithCancel(r.Context())
		err := r.own.Lead(ctx, "job", func(context.Context, uint64) error {
			cancel()
			r.wantSuccessor(32.5, 40.3)
			return nil
		}, limit)
		if !errors.Is(err, clientsdk.ErrMaxHold) {
			r.Error(err)
		}
	})
}

func TestLockMinHold(t *testing.T) {
	hold, work := clientsdk.LockMinHold(30*time.Second), func(context.Context, uint64) error { return nil }
	withRivals(t, "Lead waits", func(r lockRivals) {
		if err := errors.Join(r.own.Lead(r.Context(), "job", work, hold), r.own.Close()); err != nil {
			r.Error(err)
		}
		r.wantSuccessor(30, 30)
	})
	withRivals(t, "a timeout does not shorten it", func(r lockRivals) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		if err := r.acquire(hold).Release(ctx); !errors.Is(err, context.DeadlineExceeded) {
			r.Error(err)
		}
		r.wantSuccessor(30, 30)
	})
	withRivals(t, "a panic is not delayed", func(r lockRivals) {
		defer func() {
			if v := recover(); v == nil || time.Since(r.began) > 0 {
				r.Errorf("recovered %v after %v", v, time.Since(r.began))
			}
			r.wantSuccessor(30, 30)
		}()
		_ = r.own.Lead(r.Context(), "job", func(context.Context, uint64) error { panic("bug") }, hold)
	})
	withRivals(t, "Close ends it", func(r lockRivals) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		if err := errors.Join(r.own.Lead(ctx, "job", work, hold), r.own.Close()); err != nil {
			r.Error(err)
		}
		r.wantSuccessor(1, 1)
	})
	withRivals(t, "a negative time is refused", func(r lockRivals) {
		if err := r.own.Lead(r.Context(), "job", work, clientsdk.LockMinHold(-1)); !errors.Is(err, wire.CodeInvalidRequest) {
			r.Error(err)
		}
	})
}
