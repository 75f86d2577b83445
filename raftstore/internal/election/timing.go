package election

import (
	"time"

	"github.com/hashicorp/raft"
)

// Timing holds the timeouts of elections. docs/internals/decisions/0028-elections.md explains how they
// depend on each other.
type Timing struct {
	// Silence is how long a follower waits for a message of its leader.
	Silence time.Duration
	// Unreachable replaces Silence once a connection to the leader has failed.
	Unreachable time.Duration
}

// No setting changes these two, because a leader does not know the settings of its followers. The
// difference allows for the rates of clocks.
const (
	minVoteDelay  = 200 * time.Millisecond // no follower votes sooner after a message of its leader
	LeaseDuration = 150 * time.Millisecond // how long a leader relies on that
)

// NewTiming returns the timeouts for a multiplier.
func NewTiming(multiplier float64) Timing {
	return Timing{Silence: max(Timeout(multiplier), minVoteDelay), Unreachable: time.Duration(max(multiplier, 1) * float64(minVoteDelay))}
}

// Timeout returns Timing.Silence without its lower bound.
func Timeout(multiplier float64) time.Duration {
	return time.Duration(min(multiplier*1000, 700+multiplier*300) * float64(time.Millisecond))
}

// Configure sets the timeouts with which Raft starts.
func (t Timing) Configure(c *raft.Config) {
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t.RaftTimeout(), t.candidacyAt(0), t.RaftTimeout()
}

// RaftTimeout is hashicorp/raft's own timeout, 1.8 s, after which a leader without a majority steps
// down, and a follower starts an election unless the elector has.
func (t Timing) RaftTimeout() time.Duration { return t.silenceAt(maxBackoff) }

// TransferTimeout is how long a leader refuses writes while it waits for a voter to take over. The
// holder of a lock with the default TTL survives that.
func (t Timing) TransferTimeout() time.Duration { return 3 * t.Silence }

const (
	// settleTimeouts is how many times Timing.Silence a leader must last until the timeouts
	// return to their normal values.
	settleTimeouts = 10
	// maxBackoff is the number of steps by which the timeouts grow.
	maxBackoff = 4
)

// silenceAt returns Timing.Silence after some steps of backoff.
func (t Timing) silenceAt(steps int) time.Duration {
	return t.Silence + t.Silence*time.Duration(steps)/5
}

// candidacyAt returns the shortest time for which a candidate waits for votes. It is long, because
// an election takes eight syncs, and the elector prevents the split votes that a short one would resolve.
func (t Timing) candidacyAt(steps int) time.Duration {
	return time.Duration(4+steps) * t.Silence
}
