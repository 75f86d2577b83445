package instances

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// State is a value of wire.Instance.State. Lists have them in this order, with the three kinds of
// death mixed.
type State uint8

// The states.
const (
	Failed State = iota
	Expired
	Evicted
	Critical
	Held
	Draining
	Alive
	Left
)

var stateNames = [...]string{"failed", "expired", "evicted", "critical", "held", "draining", "alive", "left"}

func (s State) String() string { return stateNames[s] }

// ParseStates returns the state of a name, or with "dead" the three kinds of death. It returns
// none for an unknown name.
func ParseStates(name string) []State {
	if i := slices.Index(stateNames[:], name); i >= 0 {
		return []State{State(i)}
	}
	if name == "dead" {
		return []State{Failed, Expired, Evicted}
	}
	return nil
}

// StateOf returns the state of an id.
func StateOf(b query.Standing) State {
	switch {
	case b.Failed:
		return Failed
	case b.Critical:
		return Critical
	}
	return [...]State{
		lease.Alive: Alive, lease.Draining: Draining, lease.Held: Held,
		lease.Left: Left, lease.Expired: Expired, lease.Evicted: Evicted,
	}[b.State]
}

// StateName returns the wire.Instance.State of an id, or "" if nothing is known of it.
func StateName(r *registry.Replica, ns, id string) string {
	if l, lives := r.Leases().Get(ns, id); lives {
		return liveState(&l)
	}
	if c, ended := r.History().EndRecord(ns, id); ended {
		return endState(&c)
	}
	return ""
}

func liveState(l *lease.Lease) string {
	if l.State == lease.Draining && l.Spec.Check.Critical {
		return Critical.String()
	}
	return l.State.String()
}

// endState returns the cause of an end, or "failed".
func endState(c *lease.EndRecord) string {
	if c.Failed {
		return Failed.String()
	}
	return c.Cause.String()
}
