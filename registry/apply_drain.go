package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// A lease drains for one of two reasons. It is critical if its check has failed, and its holder ends
// that by reporting a pass. It is drained if somebody asked for it, which no check undoes, and which
// may outlast the lease. This file has those rules, which apply from DrainRules on.

// mustDrain reports whether the id has a kept drain that applies to a lease with this spec.
func (s *State) mustDrain(ns, id string, spec *lease.Spec) bool {
	return spec.ObeysKeptDrain(s.core.Rules) && s.tables.KeepsDrain(ns, id)
}

// applyKeptDrain drains the changed copy l of a live lease if its id has a kept drain. A pinged lease
// comes under that drain when it gets an address, or when the rules level rises.
func (s *State) applyKeptDrain(l *lease.Lease) {
	if s.core.Rules >= core.PingedDrainRules && !l.Drains() && s.mustDrain(l.NS, l.ID, &l.Spec) {
		drain := Patch{State: new(lease.Draining)}
		*l = drain.patched(*l)
	}
}

// updateEvent returns the type of the event for a change of a live lease.
func updateEvent(before, after *lease.Lease) history.EventType {
	if !before.Drains() && after.Drains() {
		return history.EventDraining
	}
	return history.EventUpdated
}

// inheritsDrain reports whether a new lease begins drained. The lease that it replaces has ended by now.
func (s *State) inheritsDrain(c *Grant) bool {
	if c.Continues != 0 {
		earlier := s.history.EndOfEpoch(c.NS, c.ID, c.Continues)
		if earlier != nil && earlier.Drained {
			return true
		}
	}
	return s.mustDrain(c.NS, c.ID, &c.Spec)
}

// resolveDrain returns the state and the check that a patch gives the lease l; nil keeps a value.
// A check without a state is the holder's report.
func (s *State) resolveDrain(c *Patch, l *lease.Lease) (*lease.State, *lease.CheckResult) {
	state, check := c.State, c.Check

	isReport := state == nil && check != nil
	if isReport && s.core.Rules >= core.DrainRules {
		switch {
		case l.IsDrained():
			check = nil
		case check.Critical:
			state = new(lease.Draining)
		default:
			state = new(lease.Alive)
		}
	}

	// No patch undoes a kept drain.
	if state != nil && *state == lease.Alive && s.mustDrain(l.NS, l.ID, &l.Spec) {
		state = new(lease.Draining)
		check = &lease.CheckResult{}
	}
	return state, check
}
