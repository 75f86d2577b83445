package health

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/registry"
)

// clockSlackMS is by how much a wall clock must have stepped back for earlier times to be corrected.
const clockSlackMS = 2000

// replay has the services as the records of a census show them, without the incidents.
type replay struct {
	mark       registry.CensusMark
	keptSince  int64 // the time after which all events are kept; 0 if none was dropped
	namespaces map[string]*namespace
	last       *service // the result of the last lookup
}

// newReplay takes the services through the records, oldest first.
func newReplay(c *registry.Census) *replay {
	r, clock := &replay{mark: c.Mark, namespaces: make(map[string]*namespace)}, newClock(c)
	if r.keptSince = min(c.BaseAt, c.Wall); len(c.Events) > 0 {
		clusterMS, wall := c.Events[0].Time()
		r.keptSince = min(r.keptSince, clock.correct(c.Events[0].Revision, int64(clusterMS), wall))
	}
	// A lease that has changed presumably began alive, and had its later state at keptSince.
	changed := make(map[uint64]bool) // by epoch
	for i := range c.Leases {
		if l := &c.Leases[i]; l.Changed && l.State != registry.Alive {
			changed[l.Epoch] = true
		}
	}
	var later []registry.Change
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
			later = append(later, registry.Change{NS: p.NS, ID: p.ID, Before: p.After, After: p.After})
			p.After.State, later[len(later)-1].Before.State = registry.Alive, registry.Alive
		}
		r.apply(&p.Change, at, true)
	}
	catchUp()
	for _, n := range r.namespaces {
		sortServices(n.all, func(*service) int64 { return 0 })
		slices.Sort(n.deaths)
	}
	return r
}

// clock says where the wall clock may have stepped back, by revision.
type clock []clockStep

type clockStep struct {
	revision uint64
	offset   int64 // the least distance from cluster time to wall time, from that revision on
}

func newClock(c *registry.Census) clock {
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
func (r *replay) apply(ch *registry.Change, at int64, exact bool) {
	var from, to *service
	if ch.Before.State != 0 {
		from = r.service(ch.NS, ch.Before.Service)
	}
	if ch.After.State != 0 {
		to = r.service(ch.NS, ch.After.Service)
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

func (r *replay) service(ns, name string) *service {
	if s := r.last; s != nil && s.name == name && s.ns.name == ns {
		return s
	}
	n := r.namespaces[ns]
	if n == nil {
		n = &namespace{name: ns, keptSince: r.keptSince, services: make(map[string]*service)}
		r.namespaces[ns] = n
	}
	if r.last = n.services[name]; r.last == nil {
		name = strings.Clone(name) // close to the other names, for lookups and sorting
		r.last = &service{name: name, ns: n}
		n.services[name], n.all = r.last, append(n.all, r.last)
	}
	return r.last
}

// begin counts a new lease.
func (s *service) begin(id string, t registry.Traits, at int64) {
	if s.isGuest(id, t) {
		count(&s.guests, t, 1)
		return
	}
	s.advance(at)
	s.move(id, registry.Traits{}, t)
	s.settle(true)
}

// restate counts a lease under new traits.
func (s *service) restate(id string, from, to registry.Traits, at int64, exact bool) {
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
func (s *service) end(ch *registry.Change, at int64) {
	if s.isGuest(ch.ID, ch.Before.Traits) {
		count(&s.guests, ch.Before.Traits, -1)
		return
	}
	s.advance(at)
	s.move(ch.ID, ch.Before.Traits, registry.Traits{})
	s.needPast()
	if s.retired = ch.Before.Pinged; ch.Died {
		s.deaths, s.ns.deaths = append(s.deaths, s.now), append(s.ns.deaths, s.now)
		s.lastDeath = death{ch.ID, ch.Before.Epoch, ch.Revision}
	} else {
		s.finished, s.left = true, remember(s.left, ch.ID)
	}
	s.settle(true)
}
