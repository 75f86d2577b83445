package job

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// RunOf returns the recorded run that has ended a lease, or the zero value.
func (j *Job) RunOf(end *lease.EndRecord) wire.Run { return j.runOf(end).Run }

func (j *Job) runOf(end *lease.EndRecord) (found run) {
	for _, r := range j.Runs {
		if j.recorded && r.Revision > found.Revision && (r.Revision == end.Revision || r.Revision < end.Revision && end.Failed && r.Reason == end.Reason) {
			found = *r
		}
	}
	return found
}

// Wire returns the job as the API shows it.
func (j *Job) Wire(withRuns bool) wire.Job {
	w := wire.Job{
		NS: j.who.NS, ID: j.who.ID, Service: j.Service(), Tags: j.labels().Tags, State: j.State, Timing: j.timing(), Declared: j.Declared != nil, RetryUntil: j.RetryUntil,
	}
	if j.IsPaused() {
		w.RetryUntil = 0
	}
	w.Warning = j.shownWarning()
	if j.isDisplaced() && !j.inTrouble() {
		w.State = wire.JobLate
	}
	if missed := j.newest(func(r *run) bool { return r.Result == wire.RunMissed }); missed != nil && j.State == wire.JobLate {
		w.DueAt = missed.StartedAt
	} else if !j.IsPaused() {
		w.DueAt = j.Due
	}
	if running := j.oldestRunning(); running != nil {
		if w.RunningSince = running.StartedAt; w.State == wire.JobOK || w.State == wire.JobWaiting {
			w.State = wire.JobRunning
		}
	}
	if success := j.lastSuccess(); success != nil {
		w.SucceededAt = success.EndedAt
	}
	for _, r := range j.Runs {
		if w.LastRun == nil && r.hasResultOrHung() {
			w.LastRun = new(r.Run)
			w.LastRun.Output = ""
		}
		if withRuns {
			w.Runs = append(w.Runs, r.Run)
		}
	}
	return w
}
