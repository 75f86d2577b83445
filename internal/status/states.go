package status

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// InstanceState is a value of wire.Instance.State. Lists have them in this order, with the three kinds of
// death mixed.
type InstanceState uint8

// The states.
const (
	Failed InstanceState = iota
	Expired
	Evicted
	Critical
	Held
	Draining
	Alive
	Left
)

var stateNames = [...]string{"failed", "expired", "evicted", "critical", "held", "draining", "alive", "left"}

func (s InstanceState) String() string { return stateNames[s] }

// ParseInstanceStates returns the state of a name, or with "dead" the three kinds of death. It returns
// none for an unknown name.
func ParseInstanceStates(name string) []InstanceState {
	if i := slices.Index(stateNames[:], name); i >= 0 {
		return []InstanceState{InstanceState(i)}
	}
	if name == "dead" {
		return []InstanceState{Failed, Expired, Evicted}
	}
	return nil
}

// InstanceStateOf returns the state of an id.
func InstanceStateOf(b query.Standing) InstanceState {
	switch {
	case b.Failed:
		return Failed
	case b.Critical:
		return Critical
	}
	return [...]InstanceState{
		lease.Alive: Alive, lease.Draining: Draining, lease.Held: Held,
		lease.Left: Left, lease.Expired: Expired, lease.Evicted: Evicted,
	}[b.State]
}

// InstanceStateName returns the wire.Instance.State of an id, or "" if nothing is known of it.
func InstanceStateName(r *registry.Replica, ns, id string) string {
	if l, lives := r.Leases().Get(ns, id); lives {
		return LiveState(&l).String()
	}
	if c, ended := r.History().EndRecord(ns, id); ended {
		return EndState(&c)
	}
	return ""
}

// LiveState returns the state of a live lease.
func LiveState(l *lease.Lease) InstanceState {
	return InstanceStateOf(query.Standing{State: l.State, Critical: l.State == lease.Draining && l.Spec.Check.Critical})
}

// EndState returns the cause of an end, or "failed".
func EndState(c *lease.EndRecord) string {
	if c.Failed {
		return Failed.String()
	}
	return c.Cause.String()
}
