package job

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// A restore or a recovery loses the reports that came after its state was saved, so the time up to it is unknown.
// For an hourly job:
//
//	02:00  a run starts, and a backup is made
//	05:30  the backup is restored: that run is unknown, and those of 03:00 to 05:00 are not missed
//	06:00  the next run is due
//
// Every reader applies this to a record from before the restore. The next write stores the result together with
// the new origin, so it is applied once, whichever node leads.

// restoredReason explains the unknown result of a run.
const restoredReason = "it was in progress in the state that was restored"

// originTime returns when the cluster was bootstrapped or last restored.
func (j *Job) originTime() wire.Time {
	return wire.Time(j.basis.origin / registry.FirstRevision(1))
}

// predatesOrigin reports whether the record was last written before a restore.
func (j *Job) predatesOrigin() bool {
	if j.Origin != 0 {
		return j.Origin != j.basis.origin
	}

	// Earlier releases store no origin, but the record shows when its deadline was set and its runs were reported.
	written := j.Deadline - wire.Time(j.TTL)
	for _, r := range j.Runs {
		written = max(written, r.StartedAt, r.EndedAt)
	}
	return j.basis.restored && written <= j.originTime() // the clock may have been ahead at the bootstrap
}

// resumeAfterRestore stops waiting for the reports that the restore may have lost. Runs that were reported
// as bad still stand, since no success is known.
func (j *Job) resumeAfterRestore() {
	for _, r := range j.Runs {
		if r.isRunning() { // a heartbeat or its result corrects this
			r.Result, r.Reason, r.heardAt = wire.RunUnknown, restoredReason, 0
		}
		if r.isAwaiting() { // its retry may have succeeded
			r.Standing = cleared
		}
	}

	j.Due = max(j.Due, j.dueAfter(min(j.originTime(), j.now)))
	j.Origin, j.RetryUntil = j.basis.origin, 0
	j.Deadline = 0 // so that arm computes Expires again
}

// isBeforeRestore reports whether t lies before the last restore, which may have lost the runs after t.
func (j *Job) isBeforeRestore(t wire.Time) bool {
	return j.basis.restored && t < j.originTime() && j.originTime() <= j.now
}
