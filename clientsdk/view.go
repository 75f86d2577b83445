package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// errViewClosed is the error of a [View] after its Close.
var errViewClosed = errors.New("the view is closed")

// View is a local list of leases that follows the cluster, and keeps its last state during an outage.
// It is safe for concurrent use.
type View struct {
	client *Client
	query  Query
	stop   context.CancelCauseFunc
	done   chan struct{}

	mu      sync.Mutex    // guards the fields below
	current *leaseSet     // nil until the first list
	changed notify.Signal // before the first list, also for each new err
	err     error         // why the watch has no connection, or why it ended

	// doubted is a list that lost all instances at once. It follows the events in place of
	// current, and replaces it when an instance registers or a quorum confirms it.
	doubted     *leaseSet
	doubt       error // why doubted is not confirmed yet; nil if that is no failure
	stopConfirm context.CancelFunc
}

// View starts a view and waits for its first list, which may be empty. ctx bounds only this wait; defer
// [View.Close]. It retries through outages, but not after a refusal. q may have only filters.
func (c *Client) View(ctx context.Context, q Query) (*View, error) {
	v, err := c.StartView(q)
	if err != nil {
		return nil, err
	}
	for {
		leases, changed := v.List()
		if leases != nil {
			return v, nil
		}
		if err := v.Err(); err != nil && transport.IsDefinite(err) {
			v.Close()
			return nil, fmt.Errorf("start a view: %w", err)
		}
		select {
		case <-changed:
			continue
		case <-v.done:
		case <-ctx.Done():
			v.stop(context.Cause(ctx))
			<-v.done
		}
		return nil, fmt.Errorf("start a view: %w", v.Err())
	}
}

// StartView is [Client.View] without waiting. It keeps trying even after a refusal.
func (c *Client) StartView(q Query) (*View, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	switch {
	case len(q.Fields) > 0 || q.Limit != 0 || q.Cursor != "" || !q.At.IsZero() || q.AtRevision != 0:
		return nil, errors.New("a view lists all current leases with all their fields: for Fields, Limit, Cursor, At or AtRevision, call Alive")
	case !slices.Contains([]string{"", stateAlive, stateDraining, stateHeld}, q.State):
		return nil, fmt.Errorf("the state %q of a view is not alive, draining or held", q.State)
	}
	q.Tags, q.Meta = slices.Clone(q.Tags), maps.Clone(q.Meta)
	ctx, stop := c.untilClosed(context.Background())
	v := &View{client: c, query: q, stop: stop, done: make(chan struct{})}
	if !c.spawn(func() { v.run(ctx) }) {
		stop(ErrClosed)
		return nil, ErrClosed
	}
	return v, nil
}

// List returns the leases sorted by id, and a channel that is closed at the next change. It is cheap
// enough for every request. Do not modify the slice, which is nil before the first list. It includes
// draining leases, so pick instances with [ReadyAddress]. Heartbeats do not update it.
func (v *View) List() (leases []wire.Lease, changed <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current != nil {
		leases = v.current.list()
	}
	return leases, v.changed.Next()
}

// Age returns how far the list may lag behind the cluster: normally under 2 s, and [StalenessUnknown]
// at first.
func (v *View) Age() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current == nil {
		return StalenessUnknown
	}
	return v.current.age.now(v.client.clock)
}

// Err returns why the view is not being updated, or nil.
func (v *View) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil {
		return v.err
	}
	return v.doubt
}

// Service returns the query's service.
func (v *View) Service() string { return v.query.Service }

// Done is closed when the view or its client is closed.
func (v *View) Done() <-chan struct{} { return v.done }

// Close stops the updates. List keeps its last result.
func (v *View) Close() {
	v.stop(errViewClosed)
	<-v.done
}

// ReadyAddress returns the HOST:PORT at which an instance takes requests, or "" if it is draining,
// lacks a host or port, or was registered with a ticket.
func ReadyAddress(l *wire.Lease) string {
	host, _ := wire.SplitAddress(l.Address, l.Port)
	if isDraining(l) || l.Port == 0 || host == "" || net.ParseIP(host).IsUnspecified() || l.ByTicket() {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(l.Port))
}

// The states of a live lease, besides stateDraining.
const (
	stateAlive = "alive"
	stateHeld  = "held"
)

func isDraining(l *wire.Lease) bool { return l.State == stateDraining || l.WasDraining }

// dataAge says how stale some data was at one moment.
type dataAge struct {
	at        bootclock.Instant
	staleness time.Duration // may be StalenessUnknown
}

func (a dataAge) now(c bootclock.Clock) time.Duration {
	return a.staleness + min(c.Since(a.at), StalenessUnknown-a.staleness)
}

// leaseSet is one snapshot of a view, with the events that followed it. An update takes
// constant time.
type leaseSet struct {
	byID  map[string]*wire.Lease
	ready int // the number of leases that have a ReadyAddress
	age   dataAge

	sorted  []wire.Lease // the last result of list; nil if the next one starts over
	changed []string     // the ids that have changed since then; at most len(sorted)
}

func newLeaseSet() *leaseSet { return &leaseSet{byID: make(map[string]*wire.Lease)} }

// update stores the lease of an id, or deletes the id if l is nil. It reports whether the set
// has changed.
func (s *leaseSet) update(id string, l *wire.Lease) bool {
	old := s.byID[id]
	if old == nil && l == nil {
		return false
	}
	if old != nil && ReadyAddress(old) != "" {
		s.ready--
	}

	s.noteChange(id)
	if l == nil {
		delete(s.byID, id)
		return true
	}
	if s.byID[id] = l; ReadyAddress(l) != "" {
		s.ready++
	}
	return true
}

func (s *leaseSet) noteChange(id string) {
	if len(s.changed) < len(s.sorted) {
		s.changed = append(s.changed, id)
		return
	}

	s.sorted = nil
	s.changed = nil
}

// list returns the leases sorted by id, and never nil.
func (s *leaseSet) list() []wire.Lease {
	switch {
	case s.sorted == nil:
		s.sorted = s.merge(slices.Collect(maps.Keys(s.byID)))
	case len(s.changed) > 0:
		s.sorted = s.merge(s.changed)
		s.changed = nil
	}
	return s.sorted
}

// merge returns a copy of the last list in which these ids are up to date. It sorts only them.
func (s *leaseSet) merge(ids []string) []wire.Lease {
	slices.Sort(ids)
	merged := make([]wire.Lease, 0, len(s.byID))
	rest := s.sorted

	for _, id := range slices.Compact(ids) {
		i := sort.Search(len(rest), func(i int) bool { return rest[i].ID >= id })
		merged = append(merged, rest[:i]...)
		rest = rest[i:]

		if len(rest) > 0 && rest[0].ID == id {
			rest = rest[1:]
		}
		if l := s.byID[id]; l != nil {
			merged = append(merged, *l)
		}
	}
	return append(merged, rest...)
}

// lostAll reports whether s has none left of the leases, or of the ready instances, that the
// set before it had. A first set, whose before is nil, counts if it is empty or if all its
// leases with a port are unusable.
func (s *leaseSet) lostAll(before *leaseSet) bool {
	if before == nil {
		return len(s.byID) == 0 || s.ready == 0 && slices.ContainsFunc(s.list(), func(l wire.Lease) bool { return l.Port != 0 && !l.ByTicket() })
	}
	return len(s.byID) == 0 && len(before.byID) > 0 || s.ready == 0 && before.ready > 0
}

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
		// A stream that lags gets no bookmarks, so the time of the event has to do.
		v.refresh(set, w.watcher.ageOf(c.At))
		v.applyEvent(set, c)
	}
}

// followed returns the set to which events apply. The caller holds v.mu.
func (v *View) followed() *leaseSet { return cmp.Or(v.doubted, v.current) }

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
		lease = v.admit(*c.Lease)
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
// cannot check.
func (v *View) admit(l wire.Lease) *wire.Lease {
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
		set.update(c.Leases[i].ID, v.admit(c.Leases[i]))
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
