package expiry

import (
	"slices"
	"sort"
	"time"
)

// pauses records when no lease may expire, whatever the deadlines say: during a stall
// (this process did not run) and a commit stall (this leader kept its clients from
// renewing). When a pause ends, every lease gets a grace of T/2; see Tracker.expiryTime.
type pauses struct {
	graceFrom       LeaseTime // when the last pause ended
	recent          []stall   // the last pauses, oldest first, at most stallsKept
	total           LeaseTime // length of all pauses that have ended
	ticksUntilTrust int       // how many more ticks have to be on time before the next expiration
	lateTicks       int       // late ticks since leases could last expire
	commitsStalled  bool
	since           LeaseTime // lease clock when the commit stall began
	lost            LeaseTime // length of all earlier commit stalls
}

// stallsKept is how many stalls are remembered for end records. If a lease stayed silent
// through more, its record leaves out the oldest.
const stallsKept = 1024

// stall is a stall or a commit stall that has ended.
type stall struct {
	end    LeaseTime
	before LeaseTime // pauses.total before this stall
}

func newPauses() pauses { return pauses{graceFrom: longAgo} }

// noteStall notes that a stall or a commit stall has ended.
func (p *pauses) noteStall(now, took LeaseTime) {
	p.graceFrom = now
	if len(p.recent) == stallsKept {
		p.recent = slices.Delete(p.recent, 0, 1)
	}
	p.recent = append(p.recent, stall{end: now, before: p.total})
	p.total += took
}

// stalledSince returns the total length of the stalls that ended after a time.
func (p *pauses) stalledSince(after LeaseTime) LeaseTime {
	i := sort.Search(len(p.recent), func(i int) bool { return p.recent[i].end > after })
	if i == len(p.recent) {
		return 0
	}
	return p.total - p.recent[i].before
}

// noteLateTick notes a tick that was late, but not by enough for a stall. After many of
// them leases may expire again; else they never would in a process whose ticks are always late.
func (p *pauses) noteLateTick() {
	if p.ticksUntilTrust == 0 {
		return
	}

	p.lateTicks++
	p.ticksUntilTrust = trustAfter
	if p.lateTicks >= trustLate {
		p.ticksUntilTrust = 0
		p.lateTicks = 0
	}
}

// noteTickOnTime notes a tick on time.
func (p *pauses) noteTickOnTime() {
	p.ticksUntilTrust = max(0, p.ticksUntilTrust-1)
	if p.ticksUntilTrust == 0 {
		p.lateTicks = 0
	}
}

func (p *pauses) mayExpire() bool { return p.ticksUntilTrust == 0 && !p.commitsStalled }

// withoutCommitStalls subtracts the time of commit stalls from a reading of the lease
// clock.
func (p *pauses) withoutCommitStalls(clock LeaseTime) LeaseTime {
	if p.commitsStalled {
		clock = p.since
	}
	return clock - p.lost
}

// noteCommitStall notes whether this leader keeps its clients from renewing, as of a
// reading of the lease clock.
func (t *Tracker) noteCommitStall(clock LeaseTime, stalled bool) {
	p := &t.pauses
	switch {
	case stalled == p.commitsStalled:
	case stalled:
		p.commitsStalled = true
		p.since = clock
	default:
		took := clock - p.since
		p.commitsStalled = false
		p.lost += took
		p.noteStall(p.withoutCommitStalls(clock), took)
	}
}

// SetCommitStall says whether this leader keeps its clients from renewing now, because its oldest
// proposal waits too long or it refuses renewals. Meanwhile no lease expires, and the time
// does not count against leases. Afterwards every lease gets a grace of T/2.
func (t *Tracker) SetCommitStall(mono time.Duration, stalled bool) {
	t.noteCommitStall(t.Clock(mono), stalled)
}

// StallOf returns for how many milliseconds this node stalled since a lease was last renewed.
func (t *Tracker) StallOf(slot uint32) uint32 {
	return clampMS(t.pauses.stalledSince(t.lastRenewal(slot)))
}
