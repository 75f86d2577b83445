package lease

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// drainExcuse lets a command fail its checks while an operator drains it. Its lease is then renewed until a
// check passes again, even if the drain ends first: the cluster gives it the grace for a first pass.
//
// A drained lease has no check, so the excuse notes the failure in the meta. With that note, the end of the
// drain leaves the lease critical, and it gets no traffic.
type drainExcuse struct {
	client       *clientsdk.Client
	drainsItself func() bool
	failures     chan error // of capacity 1
	lease        atomic.Pointer[clientsdk.Lease]
	excused      atomic.Bool

	noted bool // the meta may have the note; only the goroutine of the checkReporter uses it
}

// health returns the result of a check as it counts for a renewal.
func (e *drainExcuse) health(failure error) error {
	lease := e.lease.Load()
	if failure == nil || lease == nil || !lease.Valid() { // only a pass registers a lease
		e.excused.Store(false)
		return failure
	}

	notify.Latest(e.failures, failure)
	if e.excused.Load() && !e.drainsItself() {
		return nil
	}
	return failure
}

// examine excuses a failure if an operator drains the lease.
func (e *drainExcuse) examine(ctx context.Context, lease *clientsdk.Lease, failure error) {
	if e.excused.Load() && e.noted {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	l, err := e.client.Lease(ctx, lease.ID())
	if err != nil || l.Epoch != lease.Epoch() || l.State != "draining" || l.Check != nil || e.drainsItself() {
		return
	}
	e.excused.Store(true)

	check := criticalCheck(failure.Error())
	note := clientsdk.MergeMeta(map[string]string{catalog.MetaFailedChecks: check.Output})
	note.Check = &check // it takes effect if the drain has just ended
	_, err = lease.Update(ctx, note)
	e.noted = !errors.Is(err, wire.CodeInvalidRequest) // the meta may be full
}

// patchOf returns the patch that reports a check. A pass also removes the note.
func (e *drainExcuse) patchOf(check wire.Check) wire.Patch {
	var patch wire.Patch
	if e.noted && check.Status == wire.CheckPassing {
		patch = clientsdk.MergeMeta(nil, catalog.MetaFailedChecks)
	}
	patch.Check = &check
	return patch
}
