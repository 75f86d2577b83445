package status

import (
	"cmp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// This file finds the checks that fail or warn now, whatever has become of their incidents.
//
// A lease drains while its check fails. But only the catalog knows a check that warns, a check of a machine that has
// services, and a check that fails during maintenance.

// badCheck is a check that fails or warns.
type badCheck struct {
	id     string // "" on a lease
	name   string // likewise
	verb   string
	output string
}

// badVerbs has the verb for each status of a badCheck.
var badVerbs = map[string]string{catalog.Critical: "fails", catalog.Warning: "warns"}

// ownNotice returns the notice for the thing that the check belongs to.
func (c badCheck) ownNotice(thingName string) notice {
	return notice{text: "its check " + c.predicate(), quote: c.output, brief: c.brief(thingName)}
}

// partNotice returns the notice for a thing of which one lease has the check.
func (c badCheck) partNotice(thingName, id string) notice {
	return notice{text: "the check of " + id + " " + c.verb, quote: c.output, brief: c.brief(thingName)}
}

// predicate returns words such as "disk warns", or "fails" for a check without a name.
func (c badCheck) predicate() string { return strings.TrimSpace(c.name + " " + c.verb) }

func (c badCheck) brief(thingName string) string {
	return "a check of " + words.Line(thingName, maxReason) + " " + c.verb
}

// consulBrief names a check that has no row by what Consul's API needs to find it. The shared node is "".
func (c badCheck) consulBrief(node string) string {
	name := c.id
	if node != "" {
		name += " of the node " + node
	}
	return "the Consul check " + words.Line(name, maxReason) + " " + c.verb
}

// badCheckOfLease returns the failing check that a lease carries. An operator's drain moves it to the meta.
func badCheckOfLease(l *lease.Lease) (badCheck, bool) {
	hidden := l.Spec.MetaValue(catalog.MetaFailedChecks)
	check := badCheck{verb: badVerbs[catalog.Critical], output: cmp.Or(l.Spec.Check.Output, hidden)}
	return check, l.Spec.Check.Critical || hidden != "" && catalog.Drains(l)
}

// worstCheckIn returns the first failing check of a record, or else the first that warns. The record may be nil.
func worstCheckIn(record *catalog.Record) (badCheck, bool) {
	if record == nil {
		return badCheck{}, false
	}

	for _, status := range [...]string{catalog.Critical, catalog.Warning} {
		for _, c := range record.Checks {
			if c.Status == status && !c.IsMaintenance() {
				return badCheck{id: c.ID, name: words.Line(cmp.Or(c.Name, c.ID), maxReason), verb: badVerbs[status], output: c.Output}, true
			}
		}
	}
	return badCheck{}, false
}

// badCheckOf returns the bad check of a live lease, from the lease itself or else from its record.
func (n *namespace) badCheckOf(l *lease.Lease) (badCheck, bool) {
	if check, isBad := badCheckOfLease(l); isBad || !catalog.IsMarked(l) {
		return check, isBad
	}

	stored := n.lease(catalog.RecordNS(n.name), catalog.ServicePrefix+l.ID)
	if !catalog.MayHaveBadCheck(&stored) {
		return badCheck{}, false
	}
	return worstCheckIn(catalog.DecodeRecord(&stored))
}

// checkedThing returns the thing that answers for the check of a lease. People, rooms and batch work have none, and
// the checks of a machine are in its record.
func (n *namespace) checkedThing(l *lease.Lease) (key, bool) {
	switch kind, service := l.Spec.Kind(l.ID), l.Spec.Service; {
	case kind == lease.Device:
		return key{thing.Device, l.ID}, true
	case kind.Serves(service) && isWatchers(service):
		return key{thing.Service, n.nameOfService(service)}, true
	case kind.Serves(service):
		return key{thing.Service, service}, l.Spec.Marks(l.ID).Addressed || n.hasMinimum(service)
	case kind == lease.Contender:
		return key{thing.Lock, lock.Name(l.ID)}, true
	case kind == lease.Instance:
		return key{thing.Instance, l.ID}, true
	}
	return key{}, false
}

// noteChecks gives a notice to each thing that has a bad check. Of several checks, it names the first.
func (n *namespace) noteChecks() {
	for _, id := range n.suspectLeases {
		if l := n.lease(n.name, string(id)); l.Epoch != 0 {
			n.noteCheckOf(&l)
		}
	}
	n.work.Add(int64(len(n.suspectLeases) / cheapPerThing))

	for _, s := range n.suspectRecords {
		key := string(s)
		id, isService := strings.CutPrefix(key, catalog.ServicePrefix)
		if !isService {
			n.noteHostRecord(new(n.lease(catalog.RecordNS(n.name), key)))
		} else if l := n.lease(n.name, id); catalog.IsMarked(&l) { // a record can outlive the lease
			n.noteCheckOf(&l)
		}
	}
}

// noteCheckOf gives a notice to the thing that answers for a lease, if the lease has a bad check. It reads the check
// last, because decoding a record is slow.
func (n *namespace) noteCheckOf(l *lease.Lease) {
	k, counts := n.checkedThing(l)
	if !counts || !n.hasRoomForNotice(k.kind) {
		return
	}

	t, isCalm := n.findCalm(k)
	if !isCalm || t.Notice != "" || t.State == thing.Offline { // an invisible device must look offline
		return
	}

	check, isBad := n.badCheckOf(l)
	if !isBad {
		return
	}

	if k.kind == thing.Service || k.kind == thing.Lock {
		n.addNotice(k, t, check.partNotice(t.Name, l.ID))
	} else {
		n.addNotice(k, t, check.ownNotice(t.Name))
	}
}

// noteHostRecord notes a bad check that belongs to a machine or a Consul node, and to no service.
func (n *namespace) noteHostRecord(stored *lease.Lease) {
	n.work.Add(1)
	record := catalog.DecodeRecord(stored)
	check, isBad := worstCheckIn(record)
	if !isBad {
		return
	}

	if !record.ByAgent { // it came through Consul's API, and no thing stands for its node
		n.briefs = append(n.briefs, check.consulBrief(record.OnNode))
		return
	}

	k := keyOf(thing.Machine, record.OnNode)
	if t, isCalm := n.findCalm(k); isCalm && n.lease(n.name, t.ID).Epoch != 0 { // nobody runs the checks of a dead or stopped agent
		n.addNotice(k, t, check.ownNotice(t.Name))
	}
}

// noteOwnCheck gives an instance of a service the notice of its check. Such instances are too many to be noted in
// a snapshot.
func (n *namespace) noteOwnCheck(instance *wire.Thing) {
	if instance.Severity != "" || instance.Notice != "" {
		return
	}

	l := n.lease(n.name, instance.Name)
	if _, counts := n.checkedThing(&l); !counts || l.Epoch == 0 {
		return
	}

	if check, isBad := n.badCheckOf(&l); isBad {
		check.name = "" // the usual name only repeats the service
		check.ownNotice(instance.Name).addTo(instance)
	}
}

// lease returns a live lease, or a zero one.
func (s *Snapshot) lease(ns, id string) (l lease.Lease) {
	s.read(func(r *registry.Replica) { l, _ = r.Leases().Get(ns, id) })
	return l
}
