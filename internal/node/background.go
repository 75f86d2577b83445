package node

import (
	"math"
	"time"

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

// waitObserver is an optional interface, see api.BackgroundWaiter.
type waitObserver interface {
	BeatWaited(token uint64, d time.Duration)
}

// backgroundWait returns how long count renewals may wait together if their client does not wait for the
// response. The one that can wait least decides.
func (n *Node) backgroundWait(count int, beat func(i int) (epoch, seq uint64), reported bool) (wait time.Duration) {
	if n.collector.CommitsQuickly() { // else the wait could make the request time out
		lag := n.pulses.ClockLag()
		n.store.View(func(r *registry.Replica, mono time.Duration) {
			ttl := time.Duration(math.MaxInt64)
			for i := range count {
				epoch, seq := beat(i)
				ttl = min(ttl, r.RoutineTTL(epoch, seq, mono))
			}
			if lag > ttl/4 { // the lease may be much closer to its end than this replica knows
				return
			}

			limit := ttl / waitsPerTTL
			if !reported {
				limit = min(limit, maxUnreportedWait)
			}
			wait = untilRoundEnds(time.Duration(r.ClusterNow(mono))*time.Millisecond, limit)
		})
	}
	return wait
}

// timeWaited returns for how long renewals did wait that were allowed to, from began and for at most wait.
func timeWaited(began time.Time, wait time.Duration, at collector.Commit) time.Duration {
	return max(0, min(wait, at.WaitEnded.Sub(began), time.Since(began)))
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
