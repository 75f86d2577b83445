package status

import (
	"runtime"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// eventsPerView is how many events are read under one lock.
const eventsPerView = 8192

// replay is the state of a follower: a history snapshot, and all that has changed since. Requests never see it.
type replay struct {
	view ledger.View

	// Where it began.
	firstRevision uint64 // of the last event of the history snapshot
	clock         clock

	// How far it has read.
	mark        history.Mark
	revision    uint64 // of the last event
	countsAfter uint64 // deaths after this revision go into the counters of their services
	clusterMS   uint64 // of the last entry
	wall        int64  // likewise
	offset      int64  // the greatest distance from cluster time to wall time since the history snapshot
	keptSince   int64  // the time after which all events are kept; 0 if none was dropped
	positions   tablePositions
	incidents   *ledger.Snapshot
	overflows   map[string][]*incident.Incident // open or ended, by namespace
	forgotten   forgetting

	// By service; see minimums.go.
	minimums  map[core.Identity]minimum
	shortages map[core.Identity]*incident.Incident

	retiredWatched map[core.Identity]bool // by the service of their watchers

	rosters map[string]*roster
	changed []*roster          // those with unpublished changes
	listed  listing[*contents] // as published

	// Things whose states can change without an event. Reading one again removes it, or adds it anew.
	awaiting  map[place]struct{} // stale when the incidents change; see roster.isUnevaluated
	displaced map[place]struct{} // always stale: jobs whose ids have other leases, which only the clock makes late

	work  int                 // since the last snapshot; see Snapshot.Pause
	batch []history.KeptEvent // an empty buffer
}

// place is a thing of a namespace.
type place struct {
	roster *roster
	key
}

// newReplay reads the whole replica. It takes over the counters of an earlier replay, which may be nil.
func newReplay(view ledger.View, earlier *replay, countsAfter uint64) *replay {
	c := evaluator.TakeSnapshot(view)
	r := &replay{
		view:        view,
		clock:       newClock(c),
		mark:        c.Mark,
		revision:    c.Base,
		countsAfter: countsAfter,
		clusterMS:   c.ClusterMS,
		wall:        c.Wall,
		offset:      c.Wall - int64(c.ClusterMS),
		incidents:   new(ledger.Snapshot),
		rosters:     map[string]*roster{},
		awaiting:    map[place]struct{}{},
		displaced:   map[place]struct{}{},
	}
	if len(c.Events) > 0 {
		r.revision = c.Events[len(c.Events)-1].Revision
	}
	r.firstRevision = r.revision
	r.setKeptSince(c.Events)

	if earlier != nil {
		r.countsAfter = max(countsAfter, earlier.revision)
	}
	r.applyPast(c)
	if earlier != nil {
		r.addCounters(earlier)
	}
	return r
}

// applyPast takes the things through all records of a history snapshot, oldest first.
func (r *replay) applyPast(c *history.Snapshot) {
	// A lease that has changed presumably began alive, and had its later state at keptSince.
	changed := map[uint64]bool{} // by epoch
	for i := range c.Leases {
		if l := &c.Leases[i]; l.Changed && l.State != lease.Alive {
			changed[l.Epoch] = true
		}
	}

	var later []history.Change
	catchUp := func() {
		for i := range later {
			r.apply(&later[i], moment{at: r.keptSince})
		}
		later = nil
	}

	records := 0
	for p := range evaluator.PastOf(c) {
		at := min(r.clock.correct(p.Revision, p.ClusterMS, p.At), c.Wall)
		if p.Revision > c.Base {
			catchUp()
		} else {
			at = min(at, r.keptSince)
		}

		if p.Revision <= c.Base && changed[p.Revision] {
			actual := p.After
			p.After.State = lease.Alive
			later = append(later, history.Change{NS: p.NS, ID: p.ID, Before: p.After, After: actual})
		}
		r.apply(&p.Change, moment{at: at, exact: true})
		records++
	}

	catchUp()
	r.work += records / recordsPerThing
}

// addCounters adds the counters of an earlier replay to the services that are still known.
func (r *replay) addCounters(earlier *replay) {
	for ns, before := range earlier.rosters {
		n := r.rosters[ns]
		for name, old := range before.services {
			if old.past == nil || n == nil || n.services[name] == nil {
				continue
			}

			s := n.draft(name)
			s.needPast()
			s.expired += old.expired
			s.failed += old.failed
		}
	}
}

// setKeptSince takes a list that begins with the oldest kept event, if there is one.
func (r *replay) setKeptSince(events []history.KeptEvent) {
	r.keptSince = min(r.mark.BaseAt(), r.wall)
	if len(events) == 0 {
		return
	}

	clusterMS, wall := events[0].Time()
	if events[0].Revision <= r.firstRevision {
		wall = r.clock.correct(events[0].Revision, int64(clusterMS), wall)
	}
	r.keptSince = min(r.keptSince, wall)
}

// followEvents applies the events that are new. It returns false if the replay cannot continue: the replica was
// replaced, it has dropped unread events, or the wall clock has stepped back.
func (r *replay) followEvents(countsAfter uint64) bool {
	r.countsAfter = countsAfter
	if r.batch == nil {
		r.batch = make([]history.KeptEvent, 0, eventsPerView)
	}

	for ; ; runtime.Gosched() { // renewals go first
		var events, oldest []history.KeptEvent
		var mark history.Mark
		var wall int64
		var kept bool
		r.view(func(replica *registry.Replica, _ time.Duration) {
			past := replica.History()
			mark = past.Mark()
			r.clusterMS, wall = replica.Now()
			events, kept = past.AppendKeptEvents(r.batch, r.revision)
			oldest, _ = past.AppendKeptEvents(make([]history.KeptEvent, 0, 1), past.OldestEvent()-1)
		})

		r.wall = max(r.wall, wall) // no point may lie after it
		if !kept || !mark.Continues(r.mark) || !r.applyEvents(events) {
			return false
		}
		r.mark = mark
		clear(events)

		if len(events) < eventsPerView {
			r.setKeptSince(oldest)
			return r.checkClock(r.clusterMS, wall)
		}
	}
}

// applyEvents returns false if the wall clock has stepped back.
func (r *replay) applyEvents(events []history.KeptEvent) bool {
	var ch history.Change
	for _, e := range events {
		if !r.checkClock(e.Time()) {
			return false
		}

		e.Read(&ch)
		r.apply(&ch, moment{at: min(ch.At, r.wall), exact: true})
		r.revision = e.Revision
	}

	r.work += len(events) / recordsPerThing
	return true
}

// checkClock returns false if the wall clock has stepped back, which changes the times of earlier records.
func (r *replay) checkClock(clusterMS uint64, wall int64) bool {
	r.offset = max(r.offset, wall-int64(clusterMS))
	return wall-int64(clusterMS) >= r.offset-clockSlackMS
}

// apply passes a change to its namespace.
func (r *replay) apply(ch *history.Change, when moment) {
	ns, isRecord := catalog.CutRecordNS(ch.NS)
	if n := r.change(ns); isRecord {
		n.applyRecord(ch.ID)
	} else {
		n.apply(ch, when)
	}
}

// change returns the roster of a namespace, which it adds if it is new, and notes that it must be published.
func (r *replay) change(ns string) *roster {
	n := r.rosters[ns]
	if n == nil {
		n = newRoster(r, strings.Clone(ns))
		r.rosters[n.name] = n
	}

	if !n.changed {
		n.changed = true
		r.changed = append(r.changed, n)
	}
	return n
}

// markAll marks some things as stale, and empties their set.
func (r *replay) markAll(places map[place]struct{}) {
	for p := range places {
		r.change(p.roster.name).mark(p.key)
	}
	clear(places)
}

// publish replaces the contents of the namespaces that have changed.
func (r *replay) publish() {
	r.markAll(r.displaced)

	var edits []edit[*contents]
	for _, n := range r.changed {
		n.publish()
		edits = append(edits, edit[*contents]{name: n.name, entry: n.contents, listed: !n.isEmpty()})
		if n.isEmpty() {
			delete(r.rosters, n.name)
		}
	}

	r.listed = r.listed.with(edits)
	r.changed = nil
}

// read calls f with the locked replica.
func (r *replay) read(f func(*registry.Replica)) {
	r.view(func(replica *registry.Replica, _ time.Duration) { f(replica) })
}
