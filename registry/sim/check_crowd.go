package sim

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/expiry"
)

// crowdOwners is how many owners make a crowd when they return late.
const crowdOwners = 3

// tickSlack allows for an obstruction that a leader notices, and the oracle counts, only at a tick.
const tickSlack = 2*expiry.TickEvery + slack

// returns describes the devices that have returned late to a leader. The oracle knows the leader's
// clock only within bounds, so it keeps the returns that were certainly late, and those that may have been.
type returns struct {
	interrupted       moment // when the leader began to serve, or last lost a follower
	certain, possible lateReturns
}

// lateReturns are late returns of devices. Once there is a crowd, the others wait after the last one.
type lateReturns struct {
	owners []string
	last   moment
	wait   time.Duration // 0 until there is a crowd
}

// interrupt notes the loss of a follower. Counting on for the possible crowd only loosens the latest end.
func (r *returns) interrupt(now moment) {
	r.interrupted = now
	r.certain.owners = nil
}

func (r *lateReturns) add(owner string, now moment, wait time.Duration) {
	if !slices.Contains(r.owners, owner) {
		r.owners = append(r.owners, owner)
	}
	if len(r.owners) >= crowdOwners {
		r.last, r.wait = now, wait
	}
}

// leastCounted returns the least time that a leader has counted between two moments.
func leastCounted(from, to moment) time.Duration {
	return to.at - from.at - (to.mostUncounted - from.mostUncounted) - tickSlack
}

func (l *leaseModel) isDevice() bool { return l.spec.IsDevice() && !l.follows() && l.limit == 0 }

// isAwaited reports whether a leader has certainly not heard from a device since the interruption.
func (n *node) isAwaited(l *leaseModel) bool {
	return l.isDevice() && l.applied[n.id].at < n.returns.interrupted.at
}

// mayBeAwaited also allows for a renewal after the interruption that has the same time on the lease clock.
func (n *node) mayBeAwaited(l *leaseModel) bool {
	return n.isAwaited(l) || l.isDevice() && leastCounted(n.returns.interrupted, l.applied[n.id]) <= 0
}

// noteReturn is called when a node applies a renewal, before the oracle records it.
func (g *oracle) noteReturn(n *node, l *leaseModel) {
	if n.served == 0 || n.served != n.leadTerm || !n.mayBeAwaited(l) {
		return
	}

	silent, now := l.applied[n.id], n.moment()
	if silent.at < n.serving.at {
		silent = n.serving
	}

	r := &n.returns
	longest := n.ranSince(silent)
	if longest >= onFastestClock(l.ttl/2) {
		r.possible.add(l.spec.Owner, now, max(r.possible.wait, l.ttl, onSlowestClock(longest)))
	}

	late := max(l.ttl/2, l.slowest+l.ttl/6)
	silence := leastCounted(silent, now)
	if n.isAwaited(l) && silence > onSlowestClock(late) {
		r.certain.add(l.spec.Owner, now, max(l.ttl, onFastestClock(silence)))
	}
	if silence > l.ttl+lateness && r.certain.wait > 0 {
		g.w.report.Rescued++
	}
}

// mustWaitForCrowd reports whether a leader must not expire a lease now, because a crowd is returning.
func (g *oracle) mustWaitForCrowd(n *node, l *leaseModel) bool {
	certain := &n.returns.certain
	neverWaits := l.spec.Address != "" || g.mayBeHeld(l)
	if certain.wait == 0 || !n.isAwaited(l) || neverWaits {
		return false
	}
	return n.ranSince(certain.last) < onFastestClock(certain.wait)
}

// mayWaitForCrowd reports whether a lease may outlive its usual bounds because of a crowd.
func (g *oracle) mayWaitForCrowd(n *node, l *leaseModel) bool {
	return n.returns.possible.wait > 0 && n.mayBeAwaited(l) && l.spec.Address == ""
}
