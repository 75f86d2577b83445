package inventory

import (
	"cmp"
	"runtime"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
)

// This file finds the checks that fail or warn now, whatever has become of their incidents.
//
// A lease drains while its check fails. But only the catalog knows a check that warns, a check of a machine that has
// services, and a check that fails during maintenance.

// badCheck is a check that fails or warns.
type badCheck struct {
	name   string // "" on a lease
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

// badCheckOfLease returns the failing check of a lease that drains. An operator's drain moves it to the meta.
func badCheckOfLease(spec *registry.Spec) (badCheck, bool) {
	hidden := spec.MetaValue(catalog.MetaFailedChecks)
	check := badCheck{verb: badVerbs[catalog.Critical], output: cmp.Or(spec.Check.Output, hidden)}
	return check, spec.Check.Critical || hidden != ""
}

// worstCheckIn returns the first failing check of a record, or else the first that warns. The record may be nil.
func worstCheckIn(record *catalog.Record) (badCheck, bool) {
	if record == nil {
		return badCheck{}, false
	}

	for _, status := range [...]string{catalog.Critical, catalog.Warning} {
		for _, c := range record.Checks {
			if c.Status == status && !c.IsMaintenance() {
				return badCheck{name: words.Line(cmp.Or(c.Name, c.ID), maxReason), verb: badVerbs[status], output: c.Output}, true
			}
		}
	}
	return badCheck{}, false
}

// checkedThing returns the thing that answers for the check of a lease. People, rooms and jobs have none, and the
// checks of a machine are in its record.
func checkedThing(id string, spec *registry.Spec) (key, bool) {
	switch kind := incident.KindOf(id, rulesOf(spec)); {
	case spec.Owner == id:
		return key{thing.Device, id}, true
	case Serves(id, spec):
		return key{thing.Service, spec.Service}, true
	case kind == thing.Lock:
		return key{kind, registry.LockName(id)}, true
	case kind == thing.Instance:
		return key{kind, id}, true
	}
	return key{}, false
}

// noteChecks gives a notice to each thing that has a bad check. Of several checks, it names the first.
func (n *namespace) noteChecks() {
	n.visitLeases(registry.Query{NS: n.name, States: []registry.LeaseState{registry.Draining}}, func(l *registry.Lease) {
		if check, isBad := badCheckOfLease(&l.Spec); isBad {
			n.noteCheckOfLease(l, func() (badCheck, bool) { return check, true })
		}
	})

	for _, key := range n.suspectKeys() {
		var stored registry.Lease
		n.read(func(r *registry.Replica) { stored, _ = r.Lease(catalog.RecordNS(n.name), key) })

		if strings.HasPrefix(key, catalog.ServicePrefix) {
			n.noteServiceRecord(&stored)
		} else {
			n.noteHostRecord(&stored)
		}
	}
}

// noteCheckOfLease calls find only if the thing needs it, since decoding a record takes long.
func (n *namespace) noteCheckOfLease(l *registry.Lease, find func() (badCheck, bool)) {
	k, counts := checkedThing(l.ID, &l.Spec)
	if !counts || !n.hasRoomForNotice(k.kind) {
		return
	}

	t, isCalm := n.findCalm(k)
	if !isCalm || t.Notice != "" || t.State == thing.Offline { // an invisible device must look offline
		return
	}

	switch check, isBad := find(); {
	case !isBad:
	case k.kind == thing.Service || k.kind == thing.Lock:
		n.addNotice(k, t, check.partNotice(t.Name, l.ID))
	default:
		n.addNotice(k, t, check.ownNotice(t.Name))
	}
}

// noteServiceRecord ignores a record that has outlived the lease of its instance.
func (n *namespace) noteServiceRecord(stored *registry.Lease) {
	var l registry.Lease
	n.read(func(r *registry.Replica) { l, _ = r.Lease(n.name, catalog.IDOfKey(stored.ID)) })

	if catalog.IsMarked(&l) {
		n.noteCheckOfLease(&l, func() (badCheck, bool) { return worstCheckIn(catalog.DecodeRecord(stored)) })
	}
}

// noteHostRecord is for the checks that belong to no service.
func (n *namespace) noteHostRecord(stored *registry.Lease) {
	n.work.Add(1)
	record := catalog.DecodeRecord(stored)
	check, isBad := worstCheckIn(record)
	if !isBad {
		return
	}

	if !record.ByAgent { // it came through Consul's API, and no thing stands for its node
		n.briefs = append(n.briefs, "the Consul check "+check.predicate())
		return
	}

	k := keyOf(thing.Machine, record.OnNode)
	if t, isCalm := n.findCalm(k); isCalm && n.isAlive(t.ID) { // nobody runs the checks of a dead or stopped agent
		n.addNotice(k, t, check.ownNotice(t.Name))
	}
}

// noteOwnCheck gives an instance of a service the notice of its check. Such instances are too many to be noted in
// a snapshot.
func (n *namespace) noteOwnCheck(instance *wire.Thing) {
	if instance.Severity != "" || instance.Notice != "" {
		return
	}

	var l, stored registry.Lease
	n.read(func(r *registry.Replica) {
		l, _ = r.Lease(n.name, instance.Name)
		stored, _ = r.Lease(catalog.RecordNS(n.name), catalog.ServicePrefix+instance.Name)
	})

	check, isBad := badCheckOfLease(&l.Spec)
	isBad = isBad && catalog.Drains(&l)
	if !isBad && catalog.IsMarked(&l) && mayHaveBadCheck(&stored) {
		check, isBad = worstCheckIn(catalog.DecodeRecord(&stored))
	}

	if isBad {
		check.name = "" // the usual name only repeats the service
		check.ownNotice(instance.Name).addTo(instance)
	}
}

func (n *namespace) isAlive(id string) (alive bool) {
	n.read(func(r *registry.Replica) { alive = r.EpochOf(n.name, id) != 0 })
	return alive
}

// visitLeases visits the live leases that match a query, while the replica is not locked. It reuses the lease.
func (n *namespace) visitLeases(q registry.Query, visit func(*registry.Lease)) {
	var rows []registry.Row
	var l registry.Lease
	q.Limit = stepSize

	for page := (registry.Page{More: true}); page.More; runtime.Gosched() { // renewals go first
		q.After = page.Next
		n.view(func(r *registry.Replica, mono time.Duration) { rows, page = r.Rows(q, mono, rows[:0]) })

		for i := range rows {
			rows[i].CopyTo(&l)
			visit(&l)
		}
		n.work.Add(int64(len(rows) / cheapPerThing))
	}
}
