package status

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// lateMS is how much later than its event an incident may be dated.
const lateMS = 500

// followIncidents files the incidents that have changed under their services.
func (r *replay) followIncidents(next *ledger.Snapshot) {
	last := r.incidents
	if next == last {
		return
	}
	r.incidents = next
	r.markAll(r.awaiting)
	r.followMinimums(last, next)
	r.followRetirements(last, next)

	goneOpen, newOpen := difference(last.Open, next.Open, incident.CompareGravity)
	goneEnded, newEnded := difference(last.Ended, next.Ended, compareEnds)

	type change struct{ gone, added []*incident.Incident }
	changes := map[place]change{}
	for _, in := range slices.Concat(goneOpen, goneEnded) {
		if p, ok := r.placeOf(in); ok {
			changes[p] = change{gone: append(changes[p].gone, in)}
		}
	}
	for _, in := range slices.Concat(newOpen, newEnded) {
		if p, ok := r.placeOf(in); ok {
			changes[p] = change{gone: changes[p].gone, added: append(changes[p].added, in)}
		}
	}

	for p, c := range changes {
		p.roster.fileIncidents(p.name, c.gone, c.added)
	}
	r.followOverflows(goneOpen, newOpen)
	r.fileOverflows(slices.Concat(goneOpen, goneEnded), slices.Concat(newOpen, newEnded))
}

// difference returns the incidents that only the first list has, and those that only the second has. An incident that
// has not changed keeps its pointer. Where the lists are not in the given order, it may be in both results.
func difference(a, b []*incident.Incident, order func(a, b *incident.Incident) int) (gone, added []*incident.Incident) {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] == b[0]:
			a, b = a[1:], b[1:]
		case order(a[0], b[0]) <= 0:
			gone = append(gone, a[0])
			a = a[1:]
		default:
			added = append(added, b[0])
			b = b[1:]
		}
	}
	return append(gone, a...), append(added, b...)
}

// compareEnds is the order of ledger.Snapshot.Ended. An incident that was only just dismissed lacks the stamp.
func compareEnds(a, b *incident.Incident) int {
	if (a.Ended == 0) != (b.Ended == 0) {
		return cmp.Compare(a.Ended, b.Ended)
	}
	return cmp.Or(cmp.Compare(b.Ended, a.Ended), cmp.Compare(b.ID, a.ID))
}

// compareRelevance puts the open incidents first, by gravity, and then the latest end.
func compareRelevance(a, b *incident.Incident) int {
	switch {
	case a.IsOpen() && b.IsOpen():
		return incident.CompareGravity(a, b)
	case a.IsOpen():
		return -1
	case b.IsOpen():
		return 1
	}
	return compareEnds(a, b)
}

// placeOf returns the service of an incident, if that is about the service or about one of its instances.
func (r *replay) placeOf(in *incident.Incident) (place, bool) {
	if in.Finding.Source != "" || in.IsOverflow() {
		return place{}, false
	}

	name := leaseServiceOfIncident(in)
	if len(in.Failures) > 0 {
		name = cmp.Or(name, in.Failures[len(in.Failures)-1].Service)
	}

	kind := in.Thing().Kind
	serves := kind == thing.Service || kind == thing.Instance || in.StandsInForService()
	if name == "" || !serves {
		return place{}, false
	}
	return place{r.change(in.NS), key{thing.Service, name}}, true
}

// fileIncidents replaces the list of a service's incidents, which snapshots share.
func (n *roster) fileIncidents(service string, gone, added []*incident.Incident) {
	isGone := make(map[*incident.Incident]bool, len(gone))
	for _, in := range gone {
		isGone[in] = true
	}

	list := slices.DeleteFunc(slices.Clone(n.incidents[service]), func(in *incident.Incident) bool { return isGone[in] })
	list = append(list, added...)
	slices.SortFunc(list, compareRelevance)

	n.incidents[service] = list
	if len(list) == 0 {
		delete(n.incidents, service)
	}
	n.mark(key{thing.Service, service})
	n.replay.work += len(list) / cheapPerThing
}

// followOverflows notes which namespaces have too many open incidents.
func (r *replay) followOverflows(gone, added []*incident.Incident) {
	fullSince := map[string]wire.Time{}
	for _, in := range gone {
		if in.IsOverflow() {
			fullSince[in.NS] = 0
		}
	}
	for _, in := range added {
		if in.IsOverflow() {
			fullSince[in.NS] = in.Since
		}
	}

	for ns, since := range fullSince {
		if n := r.change(ns); n.fullSince != since {
			n.fullSince = since
			n.markDead()
		}
	}
}

// fileOverflows replaces the map of overflow incidents, which snapshots share, if one of them has changed.
func (r *replay) fileOverflows(gone, added []*incident.Incident) {
	isOverflow := (*incident.Incident).IsOverflow
	if !slices.ContainsFunc(gone, isOverflow) && !slices.ContainsFunc(added, isOverflow) {
		return
	}

	r.overflows = map[string][]*incident.Incident{}
	for _, in := range slices.Concat(r.incidents.Open, r.incidents.Ended) {
		if in.IsOverflow() {
			r.overflows[in.NS] = append(r.overflows[in.NS], in)
		}
	}
}

// markDead marks the things whose deaths may lack an incident.
func (n *roster) markDead() {
	for name, s := range n.services {
		if s.past != nil && len(s.deaths) > 0 {
			n.mark(key{thing.Service, name})
		}
	}
	for k := range n.ended {
		n.mark(k)
	}
}

// isUnevaluated reports whether the leader has yet to evaluate a change of a thing. The thing is then read again when
// the incidents change.
func (n *roster) isUnevaluated(k key, revision uint64) bool {
	stored := n.replay.incidents
	if !stored.Replicated || revision <= stored.Cursor.Revision {
		return false
	}

	n.replay.awaiting[place{n, k}] = struct{}{}
	return true
}

// wasFull reports whether a failure at some time could open no incident, because the namespace has too many.
func (n *roster) wasFull(at int64) bool {
	return n.fullSince != 0 && at >= int64(n.fullSince)-lateMS
}
