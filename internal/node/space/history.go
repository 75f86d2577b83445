package space

import (
	"cmp"
	"math"
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/presence"
)

// The history is a few lists: events, three lists of end records, last-seen times and empty mailboxes.
// They share what leases and mail leave free. A short list keeps all that it has, and the long ones
// get equal parts of the rest. So the visits to a chat never push out the deaths of jobs.

const (
	// minListBytes holds a few records of the largest size, and hundreds of usual ones.
	minListBytes = 128 << 10
	// ampleBytes is more than the rules let a list of end records weigh.
	ampleBytes = 512 << 20
)

// typical is a record that stands in for those of an empty list.
var typical = history.List{Footprint: core.Footprint{Disk: 256, Memory: 512}, Count: 1, Weight: 512}

// historyLimits are the fields of registry.Retention that a budget lowers.
type historyLimits struct {
	eventBytes, ends, endBytes, lastSeen, mailboxes uint64
}

// fitHistory returns the highest limits under which the history fits all budgets.
func fitHistory(budgets []voterBudget, s *state) historyLimits {
	const none = math.MaxUint64
	fit := historyLimits{none, none, none, none, none}

	for _, b := range budgets {
		l := s.loadOn(b)
		withoutWaste := scale(b.forHistory(l), float64(1+s.estimate(b.side).history)/float64(1+l.history))
		share := listShare{bytes: max(minListBytes, fairShare(s, b.side, withoutWaste)), side: b.side}
		ends := slices.MaxFunc(s.Ends[:], func(x, y history.List) int {
			return cmp.Compare(b.side.of(x.Footprint), b.side.of(y.Footprint))
		})

		fit.eventBytes = min(fit.eventBytes, share.weight(s.Events))
		fit.ends = min(fit.ends, share.count(ends))
		fit.endBytes = min(fit.endBytes, share.weight(ends))
		fit.lastSeen = min(fit.lastSeen, share.count(s.LastSeen))
		fit.mailboxes = min(fit.mailboxes, share.count(s.Mailboxes))
	}
	return fit
}

// fairShare returns the largest size to which every list may be cut so that all fit into so many bytes.
func fairShare(s *state, on side, bytes uint64) uint64 {
	var sizes []uint64
	for _, list := range s.Lists() {
		sizes = append(sizes, on.of(list.Footprint))
	}
	slices.Sort(sizes)

	for len(sizes) > 1 && sizes[0] < bytes/uint64(len(sizes)) {
		bytes -= sizes[0]
		sizes = sizes[1:]
	}
	return bytes / uint64(len(sizes))
}

// listShare is how large each list may be on one side.
type listShare struct {
	bytes uint64
	side  side
}

// count returns how many records like those of a list fit the share.
func (s listShare) count(list history.List) uint64 {
	return uint64(s.times(list) * float64(list.Count+typical.Count))
}

// weight is like count, for the weight of these records.
func (s listShare) weight(list history.List) uint64 {
	return uint64(s.times(list) * float64(list.Weight+typical.Weight))
}

// times returns how often a list fits the share.
func (s listShare) times(list history.List) float64 {
	return float64(s.bytes) / float64(s.side.of(list.Plus(typical.Footprint)))
}

// retention returns the configured limits, lowered to h. present are those in force.
func (h historyLimits) retention(configured, present registry.Retention, rules uint32) registry.Retention {
	want, most := configured, configured.WithDefaults()
	want.History.EventBytes = adjust(configured.History.EventBytes, most.History.EventBytes, present.History.EventBytes, h.eventBytes)
	want.Mail.Idle = adjust(configured.Mail.Idle, most.Mail.Idle, present.Mail.Idle, h.mailboxes)

	if rules < core.BudgetRules {
		want.History.EndMax = adjust(configured.History.EndMax, most.History.EndMax, present.History.EndMax, h.ends)
		return want
	}
	want.History.EndBytes = adjust(0, ampleBytes, present.History.EndBytes, h.endBytes)
	want.LastSeen = adjust(0, presence.MaxLastSeen, present.LastSeen, h.lastSeen)
	return want
}

// adjust returns the next value of one limit. most is what the configured value stands for, and fits is
// what the budget allows. Each change costs an entry, so a limit stays while it is between three quarters
// of fits and fits, and a new one is in the middle of that range.
func adjust[N uint32 | uint64](configured, most, present N, fits uint64) N {
	isLowered := present != 0 && present < most
	switch {
	case isLowered && uint64(present) <= fits && uint64(present) >= fits/4*3:
		return present
	case fits >= uint64(most):
		return configured
	}
	return N(max(1, fits-fits/8))
}
