package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// metaWeight is the key in a lease's meta for the weight of its SRV record.
const metaWeight = "weight"

// previousTraffic returns Result.Previous for a change of a live lease. The node that has received the request
// audits the change, and its own replica may be behind.
func (s *State) previousTraffic(before, after *Lease) *Lease {
	if s.core.Rules < core.PreviousRules {
		return nil
	}

	was, is := before.traffic(), after.traffic()
	if sameLease(&was, &is) {
		return nil
	}
	return new(was)
}

// traffic returns the part of a lease that decides whether, where and how much it is called. The other meta stay
// out, since the results of a batch must fit into one frame.
func (l *Lease) traffic() Lease {
	t := Lease{State: l.State, Resumes: l.Resumes, Spec: Spec{
		Address: l.Spec.Address, Port: l.Spec.Port, Tags: l.Spec.Tags, Check: CheckResult{Critical: l.Spec.Check.Critical},
	}}
	if i := slices.IndexFunc(l.Spec.Meta, func(p Pair) bool { return p.Key == metaWeight }); i >= 0 {
		t.Spec.Meta = []Pair{l.Spec.Meta[i]}
	}
	return t
}
