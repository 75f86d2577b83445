package status

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// machine is a machine as a list shows it.
type machine struct{ wire.Thing }

func (m *machine) listedAs() string { return m.Name }

func (m *machine) thing(string) wire.Thing { return m.Thing }

// readMachine returns a machine that has an agent, or whose agent has left. One that has died is listed only for as
// long as it has an incident, or may get one.
func (n *roster) readMachine(name string) (_ *machine, listed bool) {
	k := key{thing.Machine, name}
	delete(n.ended, k)

	var m machine
	var end lease.EndRecord
	n.replay.read(func(r *registry.Replica) {
		m.Thing, listed = findMachine(r, n.name, name)
		if m.State == thing.Dead || m.State == thing.Stopped {
			end, _ = r.History().EndRecord(n.name, m.ID)
		}
	})

	if end.Epoch != 0 {
		n.ended[k] = end.Epoch
	}
	if m.State == thing.Dead {
		m.Severity = wire.SeverityWarning
		listed = n.isUnevaluated(k, end.Revision) || n.wasFull(end.At)
	}
	return &m, listed
}

func findMachine(r *registry.Replica, ns, name string) (wire.Thing, bool) {
	t, kind := ofID(r, ns, catalog.MachineID(name))
	if kind != lease.Machine {
		return wire.Thing{}, false
	}

	t.ID = t.Name
	t.ThingRef = wire.ThingRef{Kind: thing.Machine, Name: name, State: t.State}
	t.Service = ""
	t.Machine = ""

	restate := func(state, reason string) {
		t.State = state
		t.Reason = reason
		t.Since = 0 // only its events know
	}
	if l, _ := r.Leases().Get(ns, t.ID); t.State == thing.Up && l.Spec.MetaValue(catalog.MetaFailedChecks) != "" {
		restate(thing.Unhealthy, words.Line(l.Spec.MetaValue(catalog.MetaFailedChecks), maxReason))
	}
	if t.State == thing.Up || t.State == thing.Unhealthy {
		if reason := maintenanceIn(recordInMaintenance(r, ns, catalog.NodeKey(name))); reason != "" {
			restate(thing.Draining, reason)
		}
	}
	if t.State == thing.Held {
		t.Severity = wire.SeverityWarning
	}
	return t, true
}
