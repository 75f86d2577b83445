package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/top"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// partNames collects the names of one page of parts from several sorted sources.
type partNames struct {
	*Query
	names []string
	// upTo is the last name up to which every source is complete, or "" if all are exhausted.
	upTo string
}

func (p *partNames) stopAt(name string) {
	if p.upTo == "" || name < p.upTo {
		p.upTo = name
	}
}

// addLeases adds the ids of the next live leases that match.
func (p *partNames) addLeases(r *registry.Replica, q query.Query, isPart func(*lease.Lease) bool) {
	q.After, q.Limit = p.After, p.Limit
	found := r.Query().List(q)
	for i := range found.Leases {
		if isPart(&found.Leases[i]) {
			p.names = append(p.names, found.Leases[i].ID)
		}
	}

	if found.More {
		p.stopAt(found.Next)
	}
}

// page returns the names of the page, and the name after which the next page begins.
func (p *partNames) page() (names []string, next string) {
	names = slices.DeleteFunc(p.names, func(name string) bool { return name <= p.After || p.upTo != "" && name > p.upTo })
	first := top.New(0, p.Limit+1, func(a, b *string) int { return strings.Compare(*a, *b) })
	for _, name := range names {
		first.Add(name)
	}

	sorted := first.Page()
	if len(sorted) > p.Limit {
		p.stopAt(sorted[p.Limit-1])
	}
	return slices.Compact(sorted[:min(len(sorted), p.Limit)]), p.upTo
}

// partsOf returns a page of the parts of a thing, by name. The incidents know the parts that it misses.
func (n *namespace) partsOf(k key, incidents []*incident.Incident, q *Query) (parts []wire.Thing, next string) {
	p, missed := &partNames{Query: q}, missedParts(k, incidents)
	for id := range missed {
		p.names = append(p.names, id)
	}
	n.read(func(r *registry.Replica) { n.addPartNames(r, k, p) })

	names, next := p.page()
	for _, name := range names {
		if t, found := n.findPart(k.kind, name); found {
			parts = append(parts, t)
		} else if f := missed[name]; f != nil { // its end record is gone
			ref := wire.ThingRef{Kind: thing.Instance, Name: name, State: thing.Dead}
			parts = append(parts, wire.Thing{NS: n.name, ThingRef: ref, Since: f.At, Reason: f.Undated(), Service: f.Service, Machine: f.RunsOn})
		}
	}
	return parts, next
}

func missedParts(k key, incidents []*incident.Incident) map[string]*incident.Failure {
	missed := map[string]*incident.Failure{}
	for _, in := range incidents {
		if in.Watched { // a watcher that has gone is not missed
			continue
		}

		for i := range in.Failures {
			f := &in.Failures[i]
			onMachine := k.kind == thing.Machine && (f.RunsOn == k.name || f.Machine == k.name) && in.Subject.Kind != wire.SubjectLock
			if f.BackAt == 0 && (onMachine || k.kind == thing.Service && f.Service == k.name) {
				missed[f.ID] = f
			}
		}
	}
	return missed
}

func (n *namespace) addPartNames(r *registry.Replica, k key, p *partNames) {
	switch k.kind {
	case thing.Service:
		p.addLeases(r, query.Query{NS: n.name, Service: n.leaseServiceOf(k.name)}, func(l *lease.Lease) bool { return Serves(l.ID, &l.Spec) })

	case thing.Machine:
		runsThere := func(l *lease.Lease) bool {
			kind := l.Spec.Kind(l.ID)
			return kind == lease.Instance || kind == lease.Job
		}
		p.addLeases(r, query.Query{NS: n.name, Parent: catalog.MachineID(k.name)}, runsThere)
		if host := n.soleHost(r, k.name); host != nil {
			p.addLeases(r, query.Query{NS: n.name, Meta: host}, runsThere)
		}

	case thing.Room:
		p.names = r.Presence().PeopleIn(n.name, k.name)

	case thing.Person, thing.Device:
		if !r.Presence().Of(n.name, k.name).Online { // an invisible one must look offline
			return
		}
		for _, l := range r.Query().List(query.Query{NS: n.name, Owner: k.name, Limit: wire.MaxLimit}).Leases {
			if l.Spec.Service != "" && l.ID != k.name {
				p.names = append(p.names, l.Spec.Service)
			}
		}
		p.names = slices.Compact(slices.Sorted(slices.Values(p.names)))
	}
}

// soleHost returns the meta by which commands and jobs name the host of a machine. It is nil if another agent has the
// same host name, as in a fleet whose machines are all called raspberrypi.
func (n *namespace) soleHost(r *registry.Replica, machine string) []lease.Pair {
	id := catalog.MachineID(machine)
	spec, _ := r.Query().LatestSpec(n.name, id)
	host := []lease.Pair{{Key: hostname.MetaKey, Value: spec.MetaValue(hostname.MetaKey)}}

	agents := r.Query().List(query.Query{NS: n.name, Service: catalog.AgentService, Meta: host, Limit: 2}).Leases
	if host[0].Value == "" || slices.ContainsFunc(agents, func(l lease.Lease) bool { return l.ID != id }) {
		return nil
	}
	return host
}

// partKinds has the kinds that the parts of each kind can have.
var partKinds = map[string][]string{
	thing.Service: {thing.Instance, thing.Job}, thing.Machine: {thing.Instance, thing.Job},
	thing.Room: {thing.Person, thing.Device}, thing.Person: {thing.Room}, thing.Device: {thing.Room},
}

func (n *namespace) findPart(whole, name string) (t wire.Thing, found bool) {
	for _, kind := range partKinds[whole] {
		if t, found = n.find(key{kind, name}); found {
			break
		}
	}

	if whole == thing.Room && (!found || t.State == thing.Offline) { // a room does not learn who is invisible
		return wire.Thing{NS: n.name, ThingRef: wire.ThingRef{Kind: cmp.Or(t.Kind, thing.Person), Name: name, State: thing.Online}}, true
	}
	return t, found
}
