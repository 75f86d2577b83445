package expiry

import (
	"slices"
	"time"
)

const (
	// latencyWindow is how long a slow commit is remembered at least, and half of how long
	// at most. It is longer than the time between two entries of an idle leader.
	latencyWindow = 15 * time.Second
	// maxCommitTime is the time after which any commit is a stall, however slow the
	// previous ones were.
	maxCommitTime = 10 * time.Second
	// delayTicks is for how many ticks a request still delays expiry after its commit. In
	// that time a follower gets the response and forwards the renewals that it had queued.
	delayTicks = 10
	// delayedCheckMS is the time between two checks of a lease whose expiry is delayed.
	delayedCheckMS = 100
	// timeoutDelayMS is the delay from which requests may time out before they commit: a
	// node responds within 2 s, and a request waits on a follower and again on the leader.
	timeoutDelayMS = 900
)

// Uncommitted describes the requests that a leader has accepted and not yet committed.
type Uncommitted struct {
	InFlight time.Duration // age of the oldest proposal; 0 if there is none
	Oldest   time.Duration // age of the oldest request, queued or proposed
	Refusing bool          // the leader cannot show that it takes and commits renewals
	Backlog  bool          // a follower has queued more renewals than fit into its next batch
	// Unreachable says that too few followers can forward renewals to the leader.
	Unreachable bool
	// LostFollower says that a follower has just gone, so that its clients have to connect again. It must
	// stay set until the last renewals that the follower forwarded are committed.
	LostFollower bool
}

// ObserveCommits tells a serving leader how its commits progress. Call it after every Tick.
// It calls SetCommitStall, and returns whether commits are stalled.
//
// Commits are stalled while renewals are refused or cannot arrive, and while a proposal has
// taken StallAfter and also twice as long as the slowest recent one. So when commits become
// slow the first one is a stall, and then time counts again.
//
// Slow commits only delay expiry: a lease waits for every request that the leader accepted
// before the lease was due. Its renewal may be queued on a follower behind such a request,
// where the leader cannot see it. That wait is too short for a follower with a backlog, so
// slow commits are one continuous stall while there is one.
func (t *Tracker) ObserveCommits(mono time.Duration, u Uncommitted) (stalled bool) {
	c := &t.commits
	c.observeLatency(mono, u.InFlight)
	c.observeWait(max(u.Oldest, u.InFlight))
	if u.InFlight >= StallAfter {
		c.slowUntil = mono + 2*StallAfter
	}

	if u.LostFollower && t.role.serving {
		t.storm.interrupt(t.now())
	}

	blocked := u.Refusing || u.Unreachable
	slowWithBacklog := u.Backlog && mono < c.slowUntil
	stalled = blocked || u.InFlight >= c.stallAfter() || slowWithBacklog
	t.SetCommitStall(mono, stalled)
	return stalled
}

// Status returns whether this serving leader has suspended expiry, and by how much
// slow commits delay it. Both are zero on other nodes.
func (t *Tracker) Status(mono time.Duration) (suspended bool, delay time.Duration) {
	suspended = t.role.serving && !t.mayDecide(mono)
	delay = time.Duration(t.commits.delay()) * time.Millisecond
	return suspended, delay
}

// slowCommits tracks the commits that take StallAfter or longer. The zero value is ready.
type slowCommits struct {
	inFlight    time.Duration    // Uncommitted.InFlight at the last tick
	slowest     [2]time.Duration // of the finished commits, in this window and the previous one
	windowStart time.Duration
	slowUntil   time.Duration             // bridges the time in which the next commit has yet to prove slow
	waits       [delayTicks]time.Duration // age of the oldest request at the last ticks, newest first
}

func (c *slowCommits) observeLatency(mono, inFlight time.Duration) {
	if mono-c.windowStart >= latencyWindow {
		c.windowStart = mono
		c.slowest = [2]time.Duration{0, c.slowest[0]}
	}
	if finished := inFlight < c.inFlight; finished && c.inFlight >= StallAfter {
		c.slowest[0] = max(c.slowest[0], c.inFlight)
	}
	c.inFlight = inFlight
}

func (c *slowCommits) observeWait(wait time.Duration) {
	copy(c.waits[1:], c.waits[:])
	c.waits[0] = wait
}

// stallAfter returns the age at which a proposal becomes a stall.
func (c *slowCommits) stallAfter() time.Duration {
	return min(max(StallAfter, 2*c.slowest[0], 2*c.slowest[1]), maxCommitTime)
}

// delay returns how long a lease must have been due before it may expire.
func (c *slowCommits) delay() LeaseTime {
	if wait := slices.Max(c.waits[:]); wait >= StallAfter {
		return LeaseTime(wait.Milliseconds())
	}
	return 0
}

// decisionTimeout returns after how long a decision that was not applied counts as lost.
// It waits for the batches in flight, and then for its own commit.
func (c *slowCommits) decisionTimeout() LeaseTime {
	return repeatMS + 3*LeaseTime(slices.Max(c.slowest[:]).Milliseconds())
}
