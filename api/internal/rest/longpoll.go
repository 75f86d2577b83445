package rest

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/watch"
)

// pollFunc reads the replica for a long poll. It returns true if the poll has its result.
// Otherwise dueMS is when the result may come without a notification, or 0.
type pollFunc func(ctx context.Context) (done bool, dueMS uint64)

// longPoll calls look until it is done or the wait is over: once at first, and again whenever the
// hub reports a change of the mailbox, lock or contender that is named subject.
func longPoll(ctx context.Context, s *ops.Service, r *exchange.Request, subject core.Identity, wait time.Duration, look pollFunc) error {
	if done, _ := look(ctx); done || wait == 0 {
		return nil
	}
	if err := s.EnterPool(s.Watches, r.Caller); err != nil {
		return err
	}
	defer s.LeavePool(s.Watches, r.Caller)
	listener, bell := s.Node.Hub().Listen(), watch.BellOf(subject)
	defer listener.Close()
	if err := listener.Add(&bell); err != nil {
		return fmt.Errorf("%w: %w", backend.ErrOverloaded, err)
	}
	return pollOn(ctx, s, r, listener.C(), wait, func(ctx context.Context) (bool, uint64) {
		listener.Take() // before the view: a bell rings again only after it was taken
		return look(ctx)
	})
}

// pollOn is the wait of a long poll that has its place in the pool. It calls look at once, and
// whenever changed is ready.
func pollOn(ctx context.Context, s *ops.Service, r *exchange.Request, changed <-chan struct{}, wait time.Duration, look pollFunc) error {
	r.ExtendDeadlines(wait)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if r.Caller.Token != nil {
		defer s.Access.OnTokenEnd(r.Caller, func(error) { cancel() })()
	}
	for over := false; ; {
		if err := s.Access.CheckCaller(r.Caller); err != nil {
			return err
		}
		if err := r.CheckStaleness(); err != nil {
			return err
		}
		r.Reading.Viewed = false // the response has the revision of the last view
		done, dueMS := look(ctx)
		if done {
			return nil
		}
		if err := r.CheckPoll(over); over || err != nil {
			return err
		}
		over = awaitChange(ctx, s, changed, dueMS)
	}
}

// awaitChange returns when changed is ready or dueMS have passed. It returns true when the wait
// is over.
func awaitChange(ctx context.Context, s *ops.Service, changed <-chan struct{}, dueMS uint64) (over bool) {
	due := wire.BookmarkEvery // to check that a leader still vouches for this node
	if dueMS > 0 {
		due = min(due, max(ops.ShortestWait, time.Duration(dueMS)*time.Millisecond))
	}
	timer := time.NewTimer(due)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return true
	case <-s.Watches.Done:
		return true
	case <-changed:
	case <-timer.C:
	}
	return false
}
