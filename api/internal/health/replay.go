package health

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// clockSlackMS is by how much a wall clock must have stepped back for earlier times to be corrected.
const clockSlackMS = 2000

// replay has the services as a history snapshot and the events after it show them, without the incidents. Its
// summaries share the services, so it changes only drafts, which are copies.
type replay struct {
	ofThings  bool // see SummarizeThings
	snapshot  origin
	mark      history.Mark
	revision  uint64 // of the last event
	records   int    // how many were read
	wall      int64  // of the last entry
	offset    int64  // the greatest distance from cluster time to wall time since the history snapshot
	keptSince int64  // the time after which all events are kept; 0 if none was dropped

	mu      sync.Mutex // guards the maps of the rosters against requests
	rosters map[string]*roster
	changed []*roster           // those with drafts
	last    *service            // the draft of the last lookup
	batch   []history.KeptEvent // an empty buffer
	sifted  history.Change      // see sift
}

// origin describes the history snapshot from which a replay began.
type origin struct {
	mark                history.Mark
	revision, clusterMS uint64
	records             int
	clock               clock
}

// roster is a namespace of a replay.
type roster struct {
	name     string
	replay   *replay
	services map[string]*service
	listed   []*service // by name, without vacant ones; never changed, only replaced
	drafts   []*service
	deaths   []int64
	sorted   int // so many deaths are in order, and shared with summaries
	others   Others
}

// newReplay takes the services through the records, oldest first.
func newReplay(c *history.Snapshot, ofThings bool) *replay {
	r, clock := &replay{
		ofThings: ofThings, mark: c.Mark, revision: c.Base, records: len(c.Leases) + len(c.Events),
		wall: c.Wall, offset: c.Wall - int64(c.ClusterMS), rosters: make(map[string]*roster),
	}, newClock(c)
	for _, ends := range c.Ends {
		r.records += 2 * len(ends)
	}
	if len(c.Events) > 0 {
		r.revision = c.Events[len(c.Events)-1].Revision
	}
	r.snapshot = origin{c.Mark, r.revision, c.ClusterMS, r.records, clock}
	r.setKeptSince(c.Events)
	// A lease that has changed presumably began alive, and had its later state at keptSince.
	changed := make(map[uint64]bool) // by epoch
	for i := range c.Leases {
		if l := &c.Leases[i]; l.Changed && l.State != lease.Alive {
			changed[l.Epoch] = true
		}
	}
	var later []history.Change
	catchUp := func() {
		for ; len(later) > 0; later = later[1:] {
			r.apply(&later[0], r.keptSince, false)
		}
	}
	for p := range evaluator.PastOf(c) {
		at := min(clock.correct(p.Revision, p.ClusterMS, p.At), c.Wall)
		if p.Revision > c.Base {
			catchUp()
		} else if at = min(at, r.keptSince); changed[p.Revision] {
			later = append(later, history.Change{NS: p.NS, ID: p.ID, Before: p.After, After: p.After})
			p.After.State, later[len(later)-1].Before.State = lease.Alive, lease.Alive
		}
		r.apply(&p.Change, at, true)
	}
	catchUp()
	r.publish()
	return r
}

// setKeptSince takes a list that begins with the oldest kept event, if there is one.
func (r *replay) setKeptSince(events []history.KeptEvent) {
	if r.keptSince = min(r.mark.BaseAt(), r.wall); len(events) > 0 {
		clusterMS, wall := events[0].Time()
		if events[0].Revision <= r.snapshot.revision {
			wall = r.snapshot.clock.correct(events[0].Revision, int64(clusterMS), wall)
		}
		r.keptSince = min(r.keptSince, wall)
	}
}

// clock says where the wall clock may have stepped back, by revision.
type clock []clockStep

type clockStep struct {
	revision uint64
	offset   int64 // the least distance from cluster time to wall time, from that revision on
}

func newClock(c *history.Snapshot) clock {
	steps, last := clock{{math.MaxUint64, c.Wall - int64(c.ClusterMS)}}, int64(0)
	note := func(first bool, revision uint64, record func() (clusterMS uint64, wall int64)) {
		clusterMS, wall := record()
		offset := wall - int64(clusterMS)
		if first || offset < last-clockSlackMS {
			steps = append(steps, clockStep{revision, offset})
		}
		last = offset
	}
	for _, list := range c.Ends {
		for i, e := range list {
			note(i == 0, e.Revision, e.Time)
		}
	}
	for i, e := range c.Events {
		note(i == 0, e.Revision, e.Time)
	}
	slices.SortFunc(steps, func(a, b clockStep) int { return cmp.Compare(a.revision, b.revision) })
	for i := len(steps) - 2; i >= 0; i-- {
		steps[i].offset = min(steps[i].offset, steps[i+1].offset)
	}
	return steps
}

// correct returns the time of a record. Where the wall clock stepped back, it believes the later
// clock, and keeps the distances that the cluster time has.
func (c clock) correct(revision uint64, clusterMS, wall int64) int64 {
	i := sort.Search(len(c), func(i int) bool { return c[i].revision >= revision })
	if corrected := clusterMS + c[i].offset; wall > corrected+clockSlackMS {
		return corrected
	}
	return wall
}

// apply passes a change to its service, or for a takeover by another service to both. exact is
// false if the time at which a lease changed its state is not known.
func (r *replay) apply(ch *history.Change, at int64, exact bool) {
	if r.ofThings {
		if ch = r.sift(ch); ch == nil {
			return
		}
	}

	var from, to *service
	if ch.Before.State != 0 {
		from = r.draft(ch.NS, ch.Before.Service)
	}
	if ch.After.State != 0 {
		to = r.draft(ch.NS, ch.After.Service)
	}
	if from == to && ch.Before.Owned == ch.After.Owned && ch.Before.Contends == ch.After.Contends && (ch.Cause == 0 || ch.Before.Pinged == ch.After.Pinged) {
		from.restate(ch.ID, ch.Before.Traits, ch.After.Traits, at, exact)
		return
	}
	if from != nil {
		from.end(ch, at)
	}
	if to != nil {
		to.begin(ch.ID, ch.After.Traits, at)
	}
}

// roster returns a namespace, which it adds if it is new.
func (r *replay) roster(ns string) *roster {
	n := r.rosters[ns]
	if n == nil {
		n = &roster{name: strings.Clone(ns), replay: r, services: make(map[string]*service)}
		r.rosters[n.name] = n
	}
	return n
}

// draft returns a service that may be changed.
func (r *replay) draft(ns, name string) *service {
	if s := r.last; s != nil && s.name == name && s.ns.name == ns {
		return s
	}
	n := r.roster(ns)
	switch r.last = n.services[name]; {
	case r.last == nil:
		r.last = &service{name: strings.Clone(name), ns: n} // close to the other names, for lookups and sorting
	case r.last.draft:
		return r.last
	default:
		r.last = r.last.clone()
	}
	if len(n.drafts) == 0 {
		r.changed = append(r.changed, n)
	}
	r.last.draft, n.services[r.last.name], n.drafts = true, r.last, append(n.drafts, r.last)
	return r.last
}

// knows reports whether the replay has seen a service. Requests may call it.
func (r *replay) knows(ns, name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rosters[ns] != nil && r.rosters[ns].services[name] != nil
}

// begin counts a new lease.
func (s *service) begin(id string, t history.Traits, at int64) {
	if s.isGuest(id, t) {
		count(&s.guests, t, 1)
		return
	}
	s.advance(at)
	s.move(id, history.Traits{}, t)
	s.settle(true)
}

// restate counts a lease under new traits.
func (s *service) restate(id string, from, to history.Traits, at int64, exact bool) {
	if s.isGuest(id, to) {
		count(&s.guests, from, -1)
		count(&s.guests, to, 1)
		return
	}
	s.advance(at)
	s.move(id, from, to)
	s.settle(exact)
}

// end counts the end of a lease.
func (s *service) end(ch *history.Change, at int64) {
	if s.isGuest(ch.ID, ch.Before.Traits) {
		count(&s.guests, ch.Before.Traits, -1)
		return
	}
	s.advance(at)
	s.move(ch.ID, ch.Before.Traits, history.Traits{})
	s.needPast()
	if s.retired = ch.Before.Pinged; ch.Died {
		s.deaths, s.ns.deaths = append(s.deaths, s.now), append(s.ns.deaths, s.now)
		s.lastDeath = death{ch.ID, ch.Before.Epoch, ch.Revision}
	} else {
		s.finished, s.left = true, remember(s.left, ch.ID)
	}
	s.settle(true)
}
