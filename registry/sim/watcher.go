package sim

import (
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// watchers is the number of watchers.
const watchers = 3

// watcher reads the events as a client does. It asks a node for the events after its
// cursor, switches to other nodes, and sometimes stays away for longer than events are
// kept. It must get every event once and in order. A node must say that it no longer
// has the next events exactly if that is so (promise 7).
type watcher struct {
	w      *World
	index  int
	name   string
	node   int
	cursor uint64      // revision up to which it has all events
	epochs [ids]uint64 // epochs that live according to the events, by index of the client
}

func (v *watcher) start(w *World, index int) {
	*v = watcher{w: w, index: index, name: "w" + strconv.Itoa(index), node: w.watchRandom.n(replicas)}
	v.startTimer()
}

// startTimer sets the time of the next request, which is usually soon.
func (v *watcher) startTimer() {
	r := &v.w.watchRandom
	d := r.between(10*time.Millisecond, 3*time.Second)
	if r.p(0.1) {
		d = r.between(3*time.Second, 50*time.Second)
	}
	v.w.queue.push(v.w.now+d, evWatch, v.index, 0)
}

func (v *watcher) handleTimer() {
	r := &v.w.watchRandom
	if n := v.w.nodes[v.node]; n.up && !n.isPaused() {
		v.readEvents(n, 1+r.n(30))
		if r.p(0.05) {
			v.checkPastList(n)
		}
	}
	if r.p(0.2) {
		v.node = r.n(replicas)
	}
	v.startTimer()
}

// readEvents asks a node for up to limit events.
func (v *watcher) readEvents(n *node, limit int) {
	events, kept := n.replica.History().EventsAfter(v.cursor, limit)
	forgotten, oldest := v.w.oracle.events.forgottenUpTo(n)
	switch {
	case kept != (v.cursor >= forgotten):
		v.w.fail("promise 7: %s asked %s for the events after %d, which it keeps: %v; forgotten are those up to %d", v.name, n.name, v.cursor, kept, forgotten)
	case n.replica.History().OldestEvent() != oldest:
		v.w.fail("promise 7: the oldest event of %s is %d, want %d", n.name, n.replica.History().OldestEvent(), oldest)
	case !kept:
		v.startAgain(n)
	default:
		v.checkEvents(n, events, limit)
	}
}

// checkEvents checks that a node returned as many events as it could, and then each
// event.
func (v *watcher) checkEvents(n *node, events []history.Event, limit int) {
	s := &v.w.oracle.events
	there := max(0, s.countUpTo(n.replica.Revision())-s.countUpTo(v.cursor))
	if len(events) != min(limit, there) {
		v.w.fail("promise 7: %s got %d events after revision %d, of %d", v.name, len(events), v.cursor, there)
	}
	for i := range events {
		if v.w.failure != nil {
			return
		}
		v.checkEvent(n, &events[i])
	}
}

func (v *watcher) checkEvent(n *node, ev *history.Event) {
	v.w.report.Watched++
	who, s := v.w.clientIndex(ev.ID), &v.w.oracle.events
	next := &s.events[s.countUpTo(v.cursor)]
	switch {
	case ev.Revision != next.Revision:
		v.w.fail("promise 7: %s got event %d from %s after revision %d, want %d", v.name, ev.Revision, n.name, v.cursor, next.Revision)
	case !sameEvent(ev, next):
		v.w.fail("promise 7: %s returns a changed event %d: %+v", n.name, ev.Revision, *ev)
	case epochOf(ev.Before) != v.epochs[who]:
		v.w.fail("promise 7: event %d of %s says that epoch %d lived before, but %s knows epoch %d", ev.Revision, ev.ID, epochOf(ev.Before), v.name, v.epochs[who])
	}
	v.cursor, v.epochs[who] = ev.Revision, epochOf(ev.Lease)
}

// startAgain starts again with a list of the living leases.
func (v *watcher) startAgain(n *node) {
	v.w.report.Compacted++
	v.cursor = n.replica.Revision()
	v.epochs = v.epochsOf(n.replica.Query().List(query.Query{NS: ns, Limit: ids}))
	if lived := v.w.oracle.events.livedAt(v.cursor); v.epochs != lived {
		v.w.fail("promise 7: %s lists the epochs %v at revision %d, want %v", n.name, v.epochs, v.cursor, lived)
	}
}

func (v *watcher) epochsOf(page query.Page) (epochs [ids]uint64) {
	for i := range page.Leases {
		epochs[v.w.clientIndex(page.Leases[i].ID)] = page.Leases[i].Epoch
	}
	return epochs
}

// checkPastList asks a node for the leases that lived at a random revision.
func (v *watcher) checkPastList(n *node) {
	forgotten, _ := v.w.oracle.events.forgottenUpTo(n)
	revision := uint64(v.w.watchRandom.n(int(n.replica.Revision()) + 1))
	if s := &v.w.oracle.events; n.replica.WasSkipped(revision) { // as most are after a skip
		if count := uint64(s.countUpTo(n.replica.Revision())); count > 0 {
			revision = s.events[revision%count].Revision
		}
	}
	page, kept := n.replica.Query().ListAt(query.Query{NS: ns, Limit: ids}, revision)
	lived := v.w.oracle.events.livedAt(revision)
	switch {
	case kept != (revision >= forgotten):
		v.w.fail("promise 7: %s says that it keeps revision %d: %v; forgotten are those up to %d", n.name, revision, kept, forgotten)
	case kept && v.epochsOf(page) != lived:
		v.w.fail("promise 7: %s lists the epochs %v for the past revision %d, want %v", n.name, v.epochsOf(page), revision, lived)
	}
}

// catchUp reads all remaining events of a node. After that the watcher must know
// exactly the living leases.
func (v *watcher) catchUp(n *node) {
	s := &v.w.oracle.events
	for v.w.failure == nil && s.countUpTo(v.cursor) < s.countUpTo(n.replica.Revision()) {
		v.readEvents(n, 100)
	}
	if alive := s.livedAt(v.cursor); v.w.failure == nil && v.epochs != alive {
		v.w.fail("promise 7: %s knows the living epochs %v, want %v", v.name, v.epochs, alive)
	}
}

// eventHistory holds all events, and knows which of them a replica must have forgotten.
type eventHistory struct {
	events    []history.Event // sorted by revision; some revisions belong to other changes
	aged      []uint64        // cluster time of each event
	holders   [][ids]uint64   // epochs that lived after each number of events, by index of the client
	cluster   uint64
	keep      registry.Retention
	gone      int     // number of forgotten events
	forgotten []int32 // that number after each entry
}

func (s *eventHistory) reset() {
	*s = eventHistory{events: s.events[:0], aged: s.aged[:0], holders: append(s.holders[:0], [ids]uint64{}), forgotten: s.forgotten[:0]}
}

// addEvent adds the next event.
func (s *eventHistory) addEvent(w *World, ev *history.Event) {
	s.events, s.aged = append(s.events, *ev), append(s.aged, s.cluster)
	after := s.holders[len(s.holders)-1]
	after[w.clientIndex(ev.ID)] = epochOf(ev.Lease)
	s.holders = append(s.holders, after)
}

func epochOf(l *lease.Lease) uint64 {
	if l == nil {
		return 0
	}
	return l.Epoch
}

// forgetOld forgets the events that every replica must forget after an entry. The
// limits are a number of events and an age.
func (s *eventHistory) forgetOld(index uint64) {
	for s.gone < len(s.events) && s.oldestMustGo() {
		s.gone++
	}
	s.forgotten[index-1] = int32(s.gone)
}

func (s *eventHistory) oldestMustGo() bool {
	number, age := len(s.events)-s.gone, s.cluster-s.aged[s.gone]
	return s.keep.History.EventMax > 0 && number > int(s.keep.History.EventMax) || s.keep.History.EventMS > 0 && age > s.keep.History.EventMS
}

// countUpTo returns the number of events up to a revision.
func (s *eventHistory) countUpTo(revision uint64) int {
	return sort.Search(len(s.events), func(i int) bool { return s.events[i].Revision > revision })
}

// livedAt returns the epochs that lived at a revision.
func (s *eventHistory) livedAt(revision uint64) [ids]uint64 {
	return s.holders[s.countUpTo(revision)]
}

// forgottenUpTo returns the revision up to which a node must have forgotten the events,
// and the revision of its oldest event.
func (s *eventHistory) forgottenUpTo(n *node) (forgotten, oldest uint64) {
	gone := 0
	if index := n.replica.Index(); index > 0 {
		gone = int(s.forgotten[index-1])
	}
	if gone > 0 {
		forgotten = s.events[gone-1].Revision
	}
	if gone < s.countUpTo(n.replica.Revision()) {
		return forgotten, s.events[gone].Revision
	}
	return forgotten, forgotten + 1
}

// sameEvent says whether a replica returns an event unchanged.
func sameEvent(a, b *history.Event) bool {
	return a.Revision == b.Revision && a.Type == b.Type && a.NS == b.NS && a.ID == b.ID && a.Service == b.Service &&
		a.Epoch == b.Epoch && a.At == b.At && a.OwnerFirst == b.OwnerFirst && a.OwnerLast == b.OwnerLast && a.LastSeen == b.LastSeen &&
		sameLease(a.Lease, b.Lease) && sameLease(a.Before, b.Before) &&
		(a.EndRecord == nil) == (b.EndRecord == nil) && (a.EndRecord == nil || *a.EndRecord == *b.EndRecord)
}

func sameLease(a, b *lease.Lease) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.NS == b.NS && a.ID == b.ID && a.State == b.State && a.Epoch == b.Epoch && a.Seq == b.Seq && a.TTL == b.TTL &&
		a.Resumes == b.Resumes && a.HeldReason == b.HeldReason && a.GrantedAt == b.GrantedAt && a.RenewedAt == b.RenewedAt && a.Renewals == b.Renewals && a.Missed == b.Missed &&
		a.Revision == b.Revision && a.Spec.Service == b.Spec.Service && slices.Equal(a.Spec.Tags, b.Spec.Tags) &&
		slices.Equal(a.Spec.Meta, b.Spec.Meta) && a.Spec.Owner == b.Spec.Owner && a.Spec.Parent == b.Spec.Parent && a.Spec.OnClose == b.Spec.OnClose
}

// drawRetention draws how many events the replicas keep under the next leader, and for
// how long. Often they keep all.
func (w *World) drawRetention() (keep registry.Retention) {
	if w.watchRandom.p(0.5) {
		keep.History.EventMax = uint32(1 + w.watchRandom.n(60))
	}
	if w.watchRandom.p(0.5) {
		keep.History.EventMS = uint64(2000 + w.watchRandom.n(60_000))
	}
	keep.History.EndMax = w.options.EndRecords
	if keep.Mail = mailLimits; w.app.delivers {
		keep.Mail = deliveryLimits
	}
	return keep
}
