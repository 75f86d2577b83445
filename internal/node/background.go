package node

import (
	"math"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// Background renewals wait for the end of a round, and then share one entry. Rounds end at multiples
// of their length in cluster time, on which the nodes agree without a message. The lengths are powers
// of two, so the end of a long round also ends the shorter ones.
const (
	shortestRound = 32 * time.Millisecond
	longestRound  = 512 * time.Millisecond

	// waitsPerTTL limits the wait to the jitter that the SDKs leave out of their interval when they ask for it.
	waitsPerTTL = 30
	// maxUnreportedWait applies if the client does not learn of the wait, and would mistake it for a slow link.
	maxUnreportedWait = 100 * time.Millisecond
)

// backgroundWait returns how long a renewal may wait for others.
func (n *Node) backgroundWait(renewal *api.Renewal) (wait time.Duration) {
	// While commits are slow, the wait could make the request time out.
	if renewal.Wait == api.NoWait || !n.collector.CommitsQuickly() {
		return 0
	}

	lag := n.pulses.ClockLag()
	n.store.View(func(r *registry.Replica, mono time.Duration) {
		ttl := shortestRoutineTTL(r, renewal, mono)
		if lag > ttl/4 { // the lease may be much closer to its end than this replica knows
			return
		}

		limit := ttl / waitsPerTTL
		if renewal.Wait == api.UnreportedWait {
			limit = min(limit, maxUnreportedWait)
		}
		wait = untilRoundEnds(time.Duration(r.ClusterNow(mono))*time.Millisecond, limit)
	})
	return wait
}

// shortestRoutineTTL returns the RoutineTTL of the heartbeat in a renewal that can wait least.
func shortestRoutineTTL(r *registry.Replica, renewal *api.Renewal, mono time.Duration) time.Duration {
	if renewal.Batch == nil {
		return r.RoutineTTL(renewal.Epoch, renewal.Seq, mono)
	}

	ttl := time.Duration(math.MaxInt64)
	for i := range renewal.Batch.Len() {
		epoch, seq := renewal.Batch.At(i)
		ttl = min(ttl, r.RoutineTTL(epoch, seq, mono))
	}
	return ttl
}

// timeWaited returns how long a renewal did wait that was allowed to, from began and for at most wait.
func timeWaited(began time.Time, wait time.Duration, ended time.Time) time.Duration {
	return max(0, min(wait, ended.Sub(began), time.Since(began)))
}

// untilRoundEnds returns the wait in the longest round whose waits never exceed limit, or 0 if there is
// none. A renewal that could not reach the leader before the round ends waits for the next one.
func untilRoundEnds(now, limit time.Duration) time.Duration {
	for round := longestRound; round >= shortestRound; round /= 2 {
		if longest := round + collector.Handover; longest <= limit {
			return longest - (now+collector.Handover)%round
		}
	}
	return 0
}
