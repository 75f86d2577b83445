package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// previousTraffic returns Result.Previous for a change of a live lease. The node that has received the request
// audits the change, and its own replica may be behind.
func (s *State) previousTraffic(before, after *lease.Lease) *lease.Lease {
	if s.core.Rules < core.PreviousRules {
		return nil
	}

	was, is := before.Traffic(), after.Traffic()
	if lease.SameContent(&was, &is) {
		return nil
	}
	return new(was)
}
