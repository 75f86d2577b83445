package clientsdk

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// emptyGrace is how long a view's list outlives an empty snapshot. In this time the instances
// register again with a cluster that was restored or bootstrapped again.
const emptyGrace = 30 * time.Second

// viewPauses are the pauses after a refused watch or a failed confirmation.
var viewPauses = transport.Retry{Base: time.Second, Max: 30 * time.Second}

// viewWatch writes the changes of a watch into a View. Only the goroutine of View.run uses it.
type viewWatch struct {
	view       *View
	watcher    *watcher
	partial    *leaseSet // a snapshot whose last part has not arrived
	refusals   int       // since the last connection
	confirming sync.WaitGroup
}

// run keeps the view current until ctx ends. An operator can repair a refusal, so the watch
// starts over after one. It does not resume, because the repair may be a new cluster.
func (v *View) run(ctx context.Context) {
	q := WatchQuery{Service: v.query.Service, Prefix: v.query.Prefix, Tags: v.query.Tags, Bookmarks: true}
	if v.query.Owner != "" {
		q.Owners = []string{v.query.Owner}
	}
	w := &viewWatch{view: v, watcher: newWatcher(v.client, q)}
	w.watcher.keepalive, w.watcher.onOpened = wire.KeepaliveBookmarks, w.noteOpened
	var err error
	for {
		err = w.watcher.followNodes(ctx, func(c Change) bool { w.apply(ctx, &c); return true })
		if ctx.Err() != nil {
			break
		}
		v.setErr(err)
		w.watcher.after = nil
		w.refusals++
		if backoff.Sleep(ctx, viewPauses.PauseBefore(w.refusals)) {
			v.warn(err) // not earlier: Client.View may return the error instead
		}
	}
	v.stop(err)
	w.confirming.Wait()
	v.mu.Lock()
	if v.err = err; v.doubt != nil {
		v.err = fmt.Errorf("%w, while %w", err, v.doubt)
	}
	v.mu.Unlock()
	close(v.done)
}

// noteOpened keeps quiet about the first failures, after which another node usually works.
func (w *viewWatch) noteOpened(err error) {
	if err == nil {
		w.refusals = 0
	}
	if err == nil || w.watcher.failures > reportAfter {
		w.view.setErr(err)
	}
}

func (v *View) setErr(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err = err; err != nil && v.current == nil {
		v.changed.Broadcast()
	}
}

func (v *View) warn(err error) {
	v.client.log.Warn("the view cannot read the registry; it keeps its list and tries again", "service", v.query.Service, "error", err)
}

func (w *viewWatch) apply(ctx context.Context, c *Change) {
	v := w.view
	v.mu.Lock()
	defer v.mu.Unlock()
	switch set := v.followed(); {
	case c.Type == wire.EventSnapshot:
		w.applySnapshot(ctx, c)
	case set == nil:
	case c.Type == wire.EventBookmark:
		v.refresh(set, w.watcher.reported)
	default:
		// Older nodes send no bookmarks between events, so the time of the event has to do.
		v.refresh(set, w.watcher.ageOf(c.At))
		v.applyEvent(set, c)
	}
}

// followed returns the set to which events apply. The caller holds v.mu.
func (v *View) followed() *leaseSet {
	if v.doubted != nil {
		return v.doubted
	}
	return v.current
}

// refresh sets the age of a set, unless the set is known to be younger.
func (v *View) refresh(set *leaseSet, age dataAge) {
	if age.now(v.client.clock) < set.age.now(v.client.clock) {
		set.age = age
	}
}

// applyEvent applies the event of a lease. The caller holds v.mu.
func (v *View) applyEvent(set *leaseSet, c *Change) {
	var lease *wire.Lease
	switch {
	case c.Lease != nil && !c.LeavesFilter:
		lease = v.admit(*c.Lease, c.Type)
	case c.Certificate == nil && !c.LeavesFilter:
		return // an event of a newer node
	}
	switch {
	case !set.update(c.ID, lease):
	case set == v.current:
		v.changed.Broadcast()
	case !set.lostAll(v.current):
		v.publish(set)
	}
}

// admit returns the lease as the view keeps it, or nil if it fails the conditions that a watch
// cannot check. The caller holds v.mu.
func (v *View) admit(l wire.Lease, event string) *wire.Lease {
	if v.query.State != "" && l.State != v.query.State {
		return nil
	}
	if v.query.Parent != "" && (l.Parent == nil || l.Parent.ID != v.query.Parent) {
		return nil
	}
	for key, want := range v.query.Meta {
		if got, ok := l.Meta[key]; !ok || got != want {
			return nil
		}
	}
	if l.State == stateHeld && (event == stateDraining || v.followed().wasDraining(&l)) {
		l.WasDraining = true // nodes of the first release do not say so
	}
	return &l
}

// applySnapshot collects the parts of a snapshot, and replaces the list with the whole. An
// empty one may be that of a node that lags, or of a new cluster with which nobody has
// registered yet. The caller holds v.mu.
func (w *viewWatch) applySnapshot(ctx context.Context, c *Change) {
	v := w.view
	if w.partial == nil || c.Restarted {
		w.partial = newLeaseSet()
	}
	set := w.partial
	for i := range c.Leases {
		set.update(c.Leases[i].ID, v.admit(c.Leases[i], c.Type))
	}
	if c.More {
		return
	}
	w.partial, set.age = nil, w.watcher.reported
	if !set.lostAll(v.current) {
		v.publish(set)
		return
	}
	if v.doubted == nil {
		grace := emptyGrace
		if v.current == nil {
			grace = 0
		}
		ctx, v.stopConfirm = context.WithCancel(ctx)
		w.confirming.Go(func() { v.confirm(ctx, grace) })
	}
	v.doubted = set
}

// publish makes a set the list of the view. The caller holds v.mu.
func (v *View) publish(set *leaseSet) {
	if v.doubted != nil {
		v.stopConfirm()
	}
	v.current, v.doubted, v.doubt = set, nil, nil
	v.changed.Broadcast()
}

// confirm waits for the grace period, and then publishes the doubted set as soon as a quorum
// knows no lease or ready instance that it lacks.
func (v *View) confirm(ctx context.Context, grace time.Duration) {
	for n, pause := 1, grace; backoff.Sleep(ctx, pause); n++ {
		pause = viewPauses.PauseBefore(n)
		complete, err := v.isComplete(ctx)
		v.mu.Lock()
		switch {
		case ctx.Err() != nil: // the set is published, or the view is closed
			err = nil
		case complete:
			v.publish(v.doubted)
		case err != nil:
			if v.doubt = fmt.Errorf("cannot confirm that there is no instance: %w", err); v.current == nil {
				v.changed.Broadcast()
			}
		}
		v.mu.Unlock()
		if err != nil {
			v.warn(err)
		}
	}
}

// isComplete reports whether the view's watch has delivered all leases that a quorum knows, and
// has as ready those that are.
func (v *View) isComplete(ctx context.Context) (bool, error) {
	for lease, err := range v.client.AliveAll(transfer.With(ctx, new(transfer.Request)), v.query, Linearizable) {
		if err != nil {
			return false, err
		}
		v.mu.Lock()
		known := v.followed().byID[lease.ID]
		v.mu.Unlock()
		if known == nil || ReadyAddress(known) == "" && ReadyAddress(&lease) != "" {
			return false, nil
		}
	}
	return true, nil
}
