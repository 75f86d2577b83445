package job

import (
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// RunOf returns the recorded run that has ended a lease, or the zero value.
func (j *Job) RunOf(end *registry.Certificate) wire.Run {
	var found run
	for _, r := range j.Runs {
		if j.recorded && r.Revision > found.Revision && (r.Revision == end.Revision || r.Revision < end.Revision && end.Failed && r.Reason == end.Reason) {
			found = *r
		}
	}
	return found.Run
}

// Wire returns the job as the API shows it.
func (j *Job) Wire(withRuns bool) wire.Job {
	w := wire.Job{
		NS: j.who.NS, ID: j.who.ID, Service: j.Service(), Tags: j.labels().Tags, State: j.State, Timing: j.timing(), Declared: j.Declared != nil, RetryUntil: j.RetryUntil,
	}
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
	for _, r := range j.Runs {
		if w.LastRun == nil && r.hasEndedOrHung() {
			w.LastRun = new(r.Run)
			w.LastRun.Output = ""
		}
		if withRuns {
			w.Runs = append(w.Runs, r.Run)
		}
	}
	return w
}

var stateOrder = []string{wire.JobFailed, wire.JobHung, wire.JobLate, wire.JobRunning, wire.JobWaiting, wire.JobOK, wire.JobPaused}

// List returns the jobs of a namespace whose ids have a prefix, by state and then by id. A service, unless
// it is empty, selects its jobs.
func List(view ledger.View, ns, service, prefix string) []wire.Job {
	var ids []string
	view(func(r *registry.Replica, _ time.Duration) { ids = r.PingedIDs(ns) })
	for _, who := range ledger.JobIDs(view) {
		if who.NS == ns {
			ids = append(ids, who.ID)
		}
	}
	slices.Sort(ids)
	byState := make([][]wire.Job, len(stateOrder))
	for _, id := range slices.Compact(ids) {
		if !strings.HasPrefix(id, prefix) {
			continue
		}
		if j := Load(view, ns, id); j.exists && (service == "" || j.Service() == service) {
			w := j.Wire(false)
			rank := max(0, slices.Index(stateOrder, w.State))
			byState[rank] = append(byState[rank], w)
		}
		runtime.Gosched() // renewals go first
	}
	return slices.Concat(byState...)
}
