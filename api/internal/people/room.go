package people

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

const (
	// A quiet room reports each change at once. In a busy one, changes share events.
	refreshEvery = time.Second / 30
	refreshBurst = 30
	// pausePerPerson slows down the refreshes of very large rooms, each of which copies the roster.
	pausePerPerson = 2 * time.Microsecond
	// maxCachedBytes limits the encoded parts that the viewers of a room share.
	maxCachedBytes = 4 << 20
)

// room follows one service. Events tell it which owners to read from the replica again.
type room struct {
	roomName
	node      backend.Node
	events    *watch.Subscription
	pace      *rate.Limiter
	timer     *time.Timer // runs refresh
	scheduled atomic.Bool // the timer is set, or stopped for good

	refreshing sync.Mutex // is held by refresh, the only writer of latest

	mu          sync.Mutex // guards the fields below
	latest      *roster
	err         error // why the room follows no more events
	viewers     map[*viewer]struct{}
	waiting     map[*viewer]struct{} // viewers for which latest may be too old
	parts       map[cursor]*part     // encoded since latest changed
	cachedBytes int
}

func newRoom(node backend.Node, name roomName, revision uint64) (r *room, err error) {
	r = &room{
		roomName: name, node: node, pace: rate.NewLimiter(rate.Every(refreshEvery), refreshBurst), latest: unknown,
		viewers: make(map[*viewer]struct{}), waiting: make(map[*viewer]struct{}), parts: make(map[cursor]*part),
	}
	r.scheduled.Store(true)
	r.refreshing.Lock()
	defer r.refreshing.Unlock()
	if r.events, err = node.Hub().SubscribeFunc(r.schedule, watch.Filter{NS: name.ns, Service: name.service, View: watch.ViewPeople, Personal: true}, revision); err != nil {
		return nil, err
	}
	r.timer = time.AfterFunc(0, r.refresh)
	return r, nil
}

// schedule arranges a refresh. It takes no lock of the room, because the hub calls it.
func (r *room) schedule() {
	if !r.scheduled.Swap(true) {
		r.timer.Reset(r.pace.Reserve().Delay())
	}
}

func (r *room) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err != nil
}

func (r *room) add(v *viewer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting[v] = struct{}{}
	r.schedule()
}

// remove removes a viewer, and closes the room after the last one.
func (r *room) remove(v *viewer) (last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.viewers, v)
	delete(r.waiting, v)
	if last = len(r.viewers)+len(r.waiting) == 0; last {
		r.err = watch.ErrClosed
		r.scheduled.Store(true)
		r.events.Close()
		r.timer.Stop()
	}
	return last
}

// refresh brings the roster up to date, and wakes the viewers that have something to read.
func (r *room) refresh() {
	r.refreshing.Lock()
	defer r.refreshing.Unlock()
	r.scheduled.Store(false)
	next, upTo, err := r.nextRoster()

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.err, next = err, unknown
	}
	if next != r.latest {
		r.latest, r.cachedBytes = next, 0
		clear(r.parts)
		r.pace.SetLimit(rate.Every(max(refreshEvery, time.Duration(len(next.people))*pausePerPerson)))
		for v := range r.viewers {
			v.wakeReader()
		}
	}
	for v := range r.waiting {
		if v.opened > upTo && r.err == nil { // the hub is behind the replica
			r.schedule()
			continue
		}
		delete(r.waiting, v)
		r.viewers[v] = struct{}{}
		v.wakeReader()
	}
}

// nextRoster returns the roster with all changes up to a revision. It is the same one if viewers need no event.
func (r *room) nextRoster() (next *roster, upTo uint64, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = problem.PanicError(p)
		}
	}()
	changes := make(map[string]*person)
	announce := r.latest == unknown
	if announce {
		r.visit("", func(l *lease.Lease) { changes[l.Spec.Owner] = nil })
	}
	var present uint64
	r.node.View(func(replica *registry.Replica, _ time.Duration) { present = replica.Revision() })
	for more := true; more; more = upTo < present && r.events.Ready() {
		var events []watch.Event
		if events, upTo, err = r.events.Next(wire.MaxLimit); err != nil {
			return nil, 0, err
		}
		for _, e := range events {
			for _, l := range [...]*lease.Lease{e.Before, e.Lease} {
				if l != nil && l.IsPersonal() {
					changes[l.Spec.Owner] = nil
					// A new member waits for a revision that includes it, also if it is only a second tab.
					announce = announce || l.Epoch == e.Revision
				}
			}
		}
	}
	for owner := range changes {
		if r.failed() {
			return nil, 0, watch.ErrClosed
		}
		var leases []lease.Lease
		r.visit(owner, func(l *lease.Lease) { leases = append(leases, *l) })
		changes[owner] = merge(leases)
	}
	if next, differs := r.latest.with(changes, upTo); differs || announce {
		return next, upTo, nil
	}
	return r.latest, upTo, nil
}

// visit calls f with the leases of an owner in the room, or with all for "". It locks the replica for one page at a time.
func (r *room) visit(owner string, f func(*lease.Lease)) {
	for page := (query.Page{More: true}); page.More && !r.failed(); {
		q := query.Query{NS: r.ns, Service: r.service, Owner: owner, Personal: true, After: page.Next, Limit: wire.MaxLimit}
		r.node.View(func(replica *registry.Replica, _ time.Duration) { page = replica.Query().List(q) })
		for i := range page.Leases {
			f(&page.Leases[i])
		}
	}
}

// nextPart returns a viewer's next event or nil, and whether another follows it.
func (r *room) nextPart(v *viewer) (p *part, more bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := v.cursor
	if _, waits := r.waiting[v]; waits || r.err != nil || c.from == r.latest {
		return nil, false, r.err
	}
	if c.from == c.to {
		c.to = r.latest
	}
	if p = r.parts[c]; p == nil {
		if p = c.encodePart(); r.cachedBytes < maxCachedBytes {
			r.parts[c], r.cachedBytes = p, r.cachedBytes+len(p.Raw)
		}
	}
	return p, p.next.from != r.latest, nil
}
