package raftstore

import "time"

// timing holds the timeouts of elections. docs/internals/decisions/0028-elections.md explains how they
// depend on each other.
type timing struct {
	// silence is how long a follower waits for a message of its leader.
	silence time.Duration
	// unreachable replaces silence once a connection to the leader has failed.
	unreachable time.Duration
}

// No setting changes these two, because a leader does not know the settings of its followers. The
// difference allows for the rates of clocks.
const (
	minVoteDelay  = 200 * time.Millisecond // no follower votes sooner after a message of its leader
	leaseDuration = 150 * time.Millisecond // how long a leader relies on that
)

func newTiming(multiplier float64) timing {
	return timing{silence: max(ElectionTimeout(multiplier), minVoteDelay), unreachable: time.Duration(max(multiplier, 1) * float64(minVoteDelay))}
}

// ElectionTimeout returns how long followers wait for a message of their leader before they
// elect another one: 1 s. A multiplier below 1 scales all of that time, and a higher one 300 ms of it.
func ElectionTimeout(multiplier float64) time.Duration {
	return time.Duration(min(multiplier*1000, 700+multiplier*300) * float64(time.Millisecond))
}

// raftTimeout is hashicorp/raft's own timeout, 1.8 s, after which a leader without a majority steps
// down, and a follower starts an election unless the elector has.
func (t timing) raftTimeout() time.Duration { return t.silenceAt(maxBackoff) }

// transferTimeout is how long a leader refuses writes while it waits for a voter to take over. The
// holder of a lock with the default TTL survives that.
func (t timing) transferTimeout() time.Duration { return 3 * t.silence }

const (
	// settleTimeouts is how many times timing.silence a leader must last until the timeouts
	// return to their normal values.
	settleTimeouts = 10
	// maxBackoff is the number of steps by which the timeouts grow.
	maxBackoff = 4
)

// silenceAt returns timing.silence after some steps of backoff.
func (t timing) silenceAt(steps int) time.Duration {
	return t.silence + t.silence*time.Duration(steps)/5
}

// candidacyAt returns the shortest time for which a candidate waits for votes. It is long, because
// an election takes eight syncs, and the elector prevents the split votes that a short one would resolve.
func (t timing) candidacyAt(steps int) time.Duration {
	return time.Duration(4+steps) * t.silence
}
