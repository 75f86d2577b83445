package job

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// A job's state follows from its runs. A bad run stands until it is cleared, and the job is in trouble
// while a reported one stands. For example:
//
//	02:00  a starts
//	02:05  b starts
//	02:06  b fails      b stands
//	02:10  a succeeds   b still stands, because a started before it
//	02:15  c succeeds   b is cleared

// standing says how a bad run counts against its job.
type standing string

const (
	cleared  standing = ""         // or it was never bad
	awaiting standing = "awaiting" // it is reported at record.RetryUntil
	reported standing = "reported"
)

// evictedReason marks the failed run that records an eviction.
const evictedReason = "evicted by an operator"

func (r *run) isAwaiting() bool { return r.Standing == awaiting }

// began returns when a run started. A run that has reported only its end counts as starting then.
func (r *run) began() wire.Time {
	if r.StartedAt == 0 {
		return r.EndedAt
	}
	return r.StartedAt
}

// startedAfter reports whether one run started after another. The order of their reports decides a tie, and
// also decides if the wall clock has been set back.
func (j *Job) startedAfter(r, other *run) bool {
	if r.began() == other.began() || other.began() > j.now {
		return slices.Index(j.Runs, r) < slices.Index(j.Runs, other)
	}
	return r.began() > other.began()
}

// cause returns the reported run that went wrong last and still stands, or nil.
func (r *record) cause() (last *run) {
	for _, bad := range r.Runs {
		if bad.Standing == reported && (last == nil || bad.EndedAt > last.EndedAt) {
			last = bad
		}
	}
	return last
}

// settle derives the job's state from the runs that stand. A job that has recovered gets a lease again.
func (j *Job) settle() {
	if j.newest((*run).isAwaiting) == nil {
		j.RetryUntil = 0
	}
	if j.cause() == nil {
		j.Streak = 0
	}
	if j.IsPaused() {
		return
	}

	if bad := j.cause(); bad != nil {
		j.State = incident.JobStateAfter(bad.Result)
	} else if j.inTrouble() {
		j.State, j.Misses, j.ping = wire.JobOK, 0, j.newPing()
	}
}

// count makes a bad run stand as reported, and with it the attempts that have awaited a retry.
func (j *Job) count(bad *run) {
	j.Streak++
	bad.ResumedStreak = 0

	for _, r := range j.Runs {
		if r == bad || r.isAwaiting() {
			r.Standing = reported
		}
	}
	j.settle()
}

// raise counts a bad run, and reports it by ending the lease as failed. The job need not have a lease.
func (j *Job) raise(bad *run) {
	j.count(bad)
	if j.IsPaused() { // Resume reports it
		return
	}

	j.ping, bad.Revision = j.newPing(), j.revision+1
	j.ping.Failed, j.ping.Reason = true, bad.Reason
}

// clearBy clears the bad runs that a success makes up for. Call it when the success is first reported, so that
// it has ended after all of them.
func (j *Job) clearBy(success *run) {
	for _, r := range j.Runs {
		switch {
		case r.Standing == cleared:
		case r == success, r.Result == wire.RunMissed, r.Reason == evictedReason:
			r.Standing = cleared
		case !j.startedAfter(success, r):
		case r.isStuck(): // the success may have seen its lock file, and done nothing
			r.Overtaken = true
		default:
			r.Standing = cleared
		}
	}
	j.settle()
}

// inferStandings completes a record that an earlier release has written, which has only the job's state.
func (r *record) inferStandings() {
	if r.newest(func(known *run) bool { return known.Standing != cleared }) != nil {
		return
	}

	if attempt := r.newest((*run).hasFailedOrHung); attempt != nil && r.RetryUntil != 0 {
		attempt.Standing = awaiting
	}
	for state := r.State; state != ""; {
		bad := r.newest(func(known *run) bool {
			return known.Standing != reported && incident.JobStateAfter(known.Result) == state
		})
		if bad == nil {
			return
		}
		bad.Standing, state = reported, bad.StateBefore
	}
}
