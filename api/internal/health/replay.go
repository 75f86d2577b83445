package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry"
)

// clockSlackMS is by how much a wall clock must have stepped back for earlier times to be corrected.
const clockSlackMS = 2000

// replay takes the services through the records of a census, oldest first.
type replay struct {
	*registry.Census
	summary *Summary
	last    *service   // the result of the last lookup
	indexed []*service // by index in Census.Services

	ends           []registry.KeptEnd // of all lists
	endAt, eventAt []int64            // corrected times
}

// birth is the grant of a lease whose event is not kept.
type birth struct {
	epoch uint64
	index int // in Census.Leases, or after these in ends
}

func (r *replay) run() {
	r.indexed = make([]*service, len(r.Services))
	for i, name := range r.Services {
		r.indexed[i] = r.service(name.NS, name.Service)
	}
	r.replayEnds()
	for i := range r.Leases {
		if l := &r.Leases[i]; l.Changed && l.State != registry.Alive {
			r.indexed[l.Service].restate(l.ID, atGrant(l), l.Traits, r.summary.keptSince, false)
		}
	}
	var ch registry.Change
	for i, e := range r.Events {
		e.Read(&ch)
		r.apply(&ch, r.eventAt[i])
	}
}

// correctTimes gives the records times that never decrease. Where the wall clock stepped back, it
// believes the later clock, and keeps the distances that the cluster time has.
func (r *replay) correctTimes() {
	for _, list := range r.Ends {
		r.ends = mergeEnds(r.ends, list)
	}
	next, offset := r.Wall, r.Wall-int64(r.ClusterMS)
	correct := func(clusterMS uint64, wall int64) int64 {
		if offset = min(offset, wall-int64(clusterMS)); wall-int64(clusterMS) > offset+clockSlackMS {
			wall = int64(clusterMS) + offset
		}
		next = min(next, wall)
		return next
	}
	r.endAt, r.eventAt = make([]int64, len(r.ends)), make([]int64, len(r.Events))
	for i, e := range slices.Backward(r.Events) {
		r.eventAt[i] = correct(e.Time())
	}
	if r.BaseAt != 0 {
		next = min(next, r.BaseAt)
		r.summary.keptSince = next
	}
	for i, e := range slices.Backward(r.ends) {
		r.endAt[i] = correct(e.Time())
	}
}

func mergeEnds(a, b []registry.KeptEnd) []registry.KeptEnd {
	if len(a) == 0 {
		return b
	}
	if len(b) == 0 {
		return a
	}
	all := make([]registry.KeptEnd, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if b[0].Revision < a[0].Revision {
			a, b = b, a
		}
		all, a = append(all, a[0]), a[1:]
	}
	return append(append(all, a...), b...)
}

// replayEnds replays the time before the oldest kept event, from end records and leases. An epoch
// is the revision of its grant, so the order of all grants and ends is known.
func (r *replay) replayEnds() {
	births := make([]birth, 0, len(r.Leases)+len(r.ends))
	for i := range r.Leases {
		births = append(births, birth{r.Leases[i].Epoch, i})
	}
	for i, e := range r.ends {
		births = append(births, birth{e.Epoch, len(r.Leases) + i})
	}
	slices.SortFunc(births, func(a, b birth) int { return cmp.Compare(a.epoch, b.epoch) })
	latest := r.latestTimes(births)
	var ch, born registry.Change
	next, earliest := 0, int64(0)
	grantBefore := func(revision uint64) {
		for ; next < len(births) && births[next].epoch < revision; next++ {
			s := r.readBirth(births[next], &born)
			s.begin(born.ID, born.After.Traits, min(max(born.After.GrantedAt, earliest), latest[next]))
		}
	}
	for i, e := range r.ends {
		grantBefore(e.Revision)
		if e.Read(&ch); next < len(births) && births[next].epoch == e.Revision { // a takeover
			r.readBirth(births[next], &born)
			ch.After, next = born.After, next+1
		}
		r.apply(&ch, r.endAt[i])
		earliest = r.endAt[i]
	}
	grantBefore(r.Base + 1)
}

// latestTimes returns for each birth the next time that is known exactly.
func (r *replay) latestTimes(births []birth) []int64 {
	latest := make([]int64, len(births))
	at, end := r.summary.keptSince, len(r.ends)-1
	for i, b := range slices.Backward(births) {
		for ; end >= 0 && r.ends[end].Revision >= b.epoch; end-- {
			at = min(at, r.endAt[end])
		}
		if b.index < len(r.Leases) {
			at = min(at, r.Leases[b.index].GrantedAt)
		}
		latest[i] = at
	}
	return latest
}

// readBirth sets the ID and After of ch, and returns the service.
func (r *replay) readBirth(b birth, ch *registry.Change) *service {
	if b.index >= len(r.Leases) {
		r.ends[b.index-len(r.Leases)].Read(ch)
		ch.After = ch.Before
		return r.service(ch.NS, ch.After.Service)
	}
	l := &r.Leases[b.index]
	s := r.indexed[l.Service]
	ch.ID, ch.After = l.ID, registry.Outline{Traits: atGrant(l), Service: s.name, GrantedAt: l.GrantedAt}
	return s
}

// atGrant returns the traits with which a lease presumably began.
func atGrant(l *registry.BaseLease) registry.Traits {
	t := l.Traits
	if l.Changed {
		t.State = registry.Alive
	}
	return t
}

// apply passes a change to its service, or for a takeover by another service to both.
func (r *replay) apply(ch *registry.Change, at int64) {
	var from, to *service
	if ch.Before.State != 0 {
		from = r.service(ch.NS, ch.Before.Service)
	}
	if ch.After.State != 0 {
		to = r.service(ch.NS, ch.After.Service)
	}
	if from == to && ch.Before.Owned == ch.After.Owned && (ch.Cause == 0 || ch.Before.Pinged == ch.After.Pinged) {
		from.restate(ch.ID, ch.Before.Traits, ch.After.Traits, at, true)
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
	n := r.summary.namespaces[ns]
	if n == nil {
		n = &namespace{name: ns, keptSince: r.summary.keptSince, services: make(map[string]*service), absent: make(map[string]*absence)}
		r.summary.namespaces[ns] = n
	}
	if r.last = n.services[name]; r.last == nil {
		name = strings.Clone(name) // close to the other names, for lookups and sorting
		r.last = &service{name: name, ns: n}
		n.services[name], n.byName = r.last, append(n.byName, r.last)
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
	s.register(id, t)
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
	if ch.Died {
		s.die(ch)
	} else {
		s.leave(ch)
	}
	s.settle(true)
	if o := s.openOutage(); o != nil && ch.Died {
		o.Deaths++
	}
}
