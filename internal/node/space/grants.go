package space

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/registry"
)

// Commands that make the state grow are refused while fewer than a majority of the voters can take
// them, or in the end nothing could be committed. One full voter is no reason. The leader decides,
// and tells the followers in its pulses.

// isFull reports whether a budget takes no more leases.
func (b voterBudget) isFull(l load) bool { return b.side == onDisk && b.node.Full || !b.takesLeases(l) }

// tooManyVotersFull reports whether fewer than a majority of the voters can take leases.
func (t *Tracker) tooManyVotersFull(budgets []voterBudget, s *state) bool {
	voters, full := t.cfg.Voters(), 0
	for _, voter := range voters {
		isFull := func(b voterBudget) bool { return b.node.Server == voter && b.isFull(s.loadOn(b)) }
		if t.Disk(voter) == membership.DiskFull || slices.ContainsFunc(budgets, isFull) {
			full++
		}
	}
	return full > 0 && 2*full >= len(voters)
}

// SetLeaderRefuses passes the result of the leader's CheckVoters to a follower.
func (t *Tracker) SetLeaderRefuses(low bool) { t.leaderRefuses.Store(low) }

func (t *Tracker) refusesGrants() bool { return t.refusing.Load() || t.leaderRefuses.Load() }

// checkGrowth refuses a command that makes the state grow while too many voters are full. Renewals,
// acks, ends of leases and incidents continue.
func (t *Tracker) checkGrowth(cmd registry.Command) error {
	if !t.refusesGrants() {
		return nil
	}

	var grows bool
	t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { grows = growsState(r, cmd) })
	if !grows {
		return nil
	}

	if list := t.Shortages(); len(list) > 0 && list[0].Refuses == wire.RefusesGrants {
		return refusal{list[0]}
	}
	return api.ErrDiskFull // the reports that explain it have yet to arrive
}

// growsState reports whether a command adds mail or a lease, or enlarges a lease. The ping of a live
// lease does not, nor does the repeated registration of a contender, which is how a waiter on a
// WebSocket asks for its turn.
func growsState(r *registry.Replica, cmd registry.Command) bool {
	switch c := cmd.(type) {
	case *registry.Patch:
		return r.Enlarges(c)
	case *registry.Contend:
		return r.Leases().EpochOf(c.Grant.NS, c.Grant.ID) == 0
	case *registry.Ping:
		return registry.GrowsState(c) && !r.Leases().IsPinged(c.NS, c.ID)
	case *registry.WriteJob:
		return registry.GrowsState(c) && !r.Leases().IsPinged(c.Ping.NS, c.Ping.ID)
	}
	return registry.GrowsState(cmd)
}
