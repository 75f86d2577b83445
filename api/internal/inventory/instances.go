package inventory

import (
	"cmp"
	"runtime"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// This file has the things that are one lease: instances and machines.

func rulesOf(spec *lease.Spec) incident.Lease {
	return incident.Lease{Service: spec.Service, Pinged: spec.Pinged, Contends: spec.Contends, Addressed: spec.Address != "" || spec.Port != 0, Owned: spec.Owner != ""}
}

// Serves reports whether a lease is an instance of its service.
func Serves(id string, spec *lease.Spec) bool {
	return incident.Serves(id, rulesOf(spec))
}

// ofID returns an id as an instance, by its live or last lease. It also returns the kind that the lease stands for.
func ofID(r *registry.Replica, ns, id string) (t wire.Thing, kind string) {
	t = wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Instance, Name: id}}
	l, lives := r.Leases().Get(ns, id)
	if lives {
		t.State, t.Since, t.Reason = liveState(r, &l)
	} else if end, ended := r.History().EndRecord(ns, id); ended {
		l.Spec, _ = r.Query().LatestSpec(ns, id)
		t.Since = wire.Time(end.At)
		t.State, t.Reason = endState(&end, &l.Spec)
	} else {
		return wire.Thing{}, ""
	}

	t.Service, t.Address = l.Spec.Service, wire.FormatAddress(l.Spec.Address, int(l.Spec.Port))
	t.Machine = cmp.Or(catalog.MachineName(l.Spec.Parent.ID), l.Spec.MetaValue(hostname.MetaKey))
	return t, incident.KindOf(id, rulesOf(&l.Spec))
}

func liveState(r *registry.Replica, l *lease.Lease) (state string, since wire.Time, reason string) {
	if l.Revision == l.Epoch { // otherwise only its events know when its state began
		since = wire.Time(l.GrantedAt)
	}

	switch {
	case l.State == lease.Held:
		return thing.Held, wire.Time(l.RenewedAt), "it is silent, but stays listed because many fell silent at once"
	case l.Spec.Check.Critical:
		return thing.Unhealthy, since, withNote("its check fails", l.Spec.Check.Output)
	case l.State == lease.Draining:
		reason = whyDraining(r, l)
		if output := l.Spec.MetaValue(catalog.MetaFailedChecks); output != "" && l.Spec.Service != catalog.AgentService {
			reason = joinReasons(reason, withNote("its check fails", output)) // a drain hides the check
		}
		return thing.Draining, since, reason
	}
	return thing.Up, wire.Time(l.GrantedAt), ""
}

func endState(end *lease.EndRecord, spec *lease.Spec) (state, reason string) {
	switch {
	case !end.Died():
		return thing.Stopped, "it left cleanly"
	case end.WithParent && catalog.MachineName(spec.Parent.ID) != "":
		return thing.Dead, "it died with the machine " + catalog.MachineName(spec.Parent.ID)
	case end.WithParent:
		return thing.Dead, "it died with its parent " + spec.Parent.ID
	case end.Failed:
		return thing.Dead, cmp.Or(words.Line(end.Reason, maxReason), "it left as failed")
	case end.Cause == lease.CauseEvicted:
		return thing.Dead, "an operator evicted it"
	}
	return thing.Dead, "no heartbeat for " + words.Milliseconds(int64(end.LastRenewalAgeMS))
}

func findInstance(r *registry.Replica, ns, id string) (wire.Thing, bool) {
	if t, kind := ofID(r, ns, id); kind == thing.Instance {
		return t, true
	}
	return wire.Thing{}, false
}

// isLone reports whether an instance is listed by itself: it has a live lease, and is part of no service.
func isLone(t *wire.Thing) bool {
	return t.Service == "" && t.State != thing.Dead && t.State != thing.Stopped
}

func loneKeys(r *registry.Replica, ns, after string, _ *Query) (keys []string, next string) {
	return r.Query().ScanLoneIDs(ns, after)
}

func findMachine(r *registry.Replica, ns, name string) (wire.Thing, bool) {
	t, kind := ofID(r, ns, catalog.MachineID(name))
	if kind != thing.Machine {
		return wire.Thing{}, false
	}

	t.Kind, t.Name, t.ID, t.Service, t.Machine = thing.Machine, name, t.Name, "", ""
	if l, _ := r.Leases().Get(ns, t.ID); t.State == thing.Up && l.Spec.MetaValue(catalog.MetaFailedChecks) != "" {
		t.State, t.Since, t.Reason = thing.Unhealthy, 0, words.Line(l.Spec.MetaValue(catalog.MetaFailedChecks), maxReason)
	}
	if t.State == thing.Up || t.State == thing.Unhealthy {
		if reason := maintenanceIn(recordInMaintenance(r, ns, catalog.NodeKey(name))); reason != "" {
			t.State, t.Since, t.Reason = thing.Draining, 0, reason
		}
	}
	if t.State == thing.Held {
		t.Severity = wire.SeverityWarning
	}
	return t, true
}

// readMachines returns the machines that have an agent, or whose agent has left. One that has died is listed only for
// as long as it has an incident, or may get one.
func (n *namespace) readMachines() (things []wire.Thing) {
	if !n.Services.Others(n.name).HasMachines {
		return nil
	}

	seen := map[string]bool{}
	scan := &query.IDScan{Selection: query.Selection{NS: n.name, Service: new(catalog.AgentService)}}
	var found []query.Brief
	for more := true; more; runtime.Gosched() { // renewals go first
		n.read(func(r *registry.Replica) {
			found, more = r.Query().ScanIDs(scan, found[:0])
			for i := range found {
				t, ok := findMachine(r, n.name, catalog.MachineName(found[i].ID))
				if ok && t.State == thing.Dead {
					end, _ := r.History().EndRecord(n.name, t.ID)
					ok, t.Severity = n.Services.AwaitsIncident(n.name, end.Revision, end.At), wire.SeverityWarning
				}
				if ok && !seen[t.Name] {
					things, seen[t.Name] = append(things, t), true
				}
			}
		})
	}

	n.work.Add(int64(len(things) * (leaseWeight - 1)))
	return things
}
