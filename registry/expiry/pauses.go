package expiry

import (
	"slices"
	"sort"
	"time"
)

// pauses records when the judge must not bury, whatever the deadlines say: during a stall
// (this process did not run) and an obstruction (this leader kept its clients from
// renewing). When a pause ends, every lease gets a grace of T/2; see
// Deadlines.expiryTime.
type pauses struct {
	graceFrom       LeaseTime // when the last pause ended
	recent          []stall   // the last pauses, oldest first, at most stallsKept
	total           LeaseTime // length of all pauses that have ended
	ticksUntilTrust int       // how many more ticks have to be on time before the next burial
	lateTicks       int       // late ticks since the judge could last bury
	commitsStalled  bool
	since           LeaseTime // lease clock when the obstruction began
	lost            LeaseTime // length of all earlier obstructions
}

// stallsKept is how many stalls are remembered for end records. If a lease stayed silent
// through more, its record leaves out the oldest.
const stallsKept = 1024

// stall is a stall or an obstruction that has ended.
type stall struct {
	end    LeaseTime
	before LeaseTime // pauses.total before this stall
}

func newPauses() pauses { return pauses{graceFrom: longAgo} }

// noteStall notes that a stall or an obstruction has ended.
func (f *pauses) noteStall(now, took LeaseTime) {
	f.graceFrom = now
	if len(f.recent) == stallsKept {
		f.recent = slices.Delete(f.recent, 0, 1)
	}
	f.recent = append(f.recent, stall{now, f.total})
	f.total += took
}

// stalledSince returns the total length of the stalls that ended after a time.
func (f *pauses) stalledSince(time LeaseTime) LeaseTime {
	i := sort.Search(len(f.recent), func(i int) bool { return f.recent[i].end > time })
	if i == len(f.recent) {
		return 0
	}
	return f.total - f.recent[i].before
}

// noteLateTick notes a tick that was late, but not by enough for a stall. After many of
// them the judge may bury again; else a process whose ticks are always late never could.
func (f *pauses) noteLateTick() {
	if f.ticksUntilTrust == 0 {
		return
	}
	f.lateTicks++
	if f.ticksUntilTrust = trustAfter; f.lateTicks >= trustLate {
		f.ticksUntilTrust, f.lateTicks = 0, 0
	}
}

// noteTickOnTime notes a tick on time.
func (f *pauses) noteTickOnTime() {
	if f.ticksUntilTrust = max(0, f.ticksUntilTrust-1); f.ticksUntilTrust == 0 {
		f.lateTicks = 0
	}
}

func (f *pauses) mayExpire() bool { return f.ticksUntilTrust == 0 && !f.commitsStalled }

// withoutCommitStalls subtracts the time of obstructions from a reading of the lease
// clock.
func (f *pauses) withoutCommitStalls(clock LeaseTime) LeaseTime {
	if f.commitsStalled {
		clock = f.since
	}
	return clock - f.lost
}

// noteCommitStall notes whether this leader keeps its clients from renewing, as of a
// reading of the lease clock.
func (d *Tracker) noteCommitStall(clock LeaseTime, obstructed bool) {
	f := &d.pauses
	switch {
	case obstructed == f.commitsStalled:
	case obstructed:
		f.commitsStalled, f.since = true, clock
	default:
		took := clock - f.since
		f.commitsStalled, f.lost = false, f.lost+took
		f.noteStall(f.withoutCommitStalls(clock), took)
	}
}

// SetCommitStall says whether this leader keeps its clients from renewing now, because its oldest
// proposal waits too long or it refuses renewals. Meanwhile no lease is buried, and the time
// does not count against leases. Afterwards every lease gets a grace of T/2.
func (d *Tracker) SetCommitStall(mono time.Duration, obstructed bool) {
	d.noteCommitStall(d.Clock(mono), obstructed)
}
