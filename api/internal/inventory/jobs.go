package inventory

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const maxReason = 300 // bytes of a client's text in a reason

func (n *namespace) readJobs() []wire.Thing {
	jobs := n.jobs.Load(n.view, n.name, n.jobIDs()[n.name])
	things := make([]wire.Thing, len(jobs))
	for i := range jobs {
		if things[i] = ofJob(&jobs[i]); jobs[i].RunningSince != 0 {
			n.runningSince[jobs[i].ID] = job.FormatTime(jobs[i].RunningSince, jobs[i].TZ)
		}
	}

	n.work.Add(int64(len(jobs) * (leaseWeight - 1)))
	return things
}

// noteRuns mentions each run that the state of its job hides, so that nobody starts the job twice. The run comes first
// in the reason, which a table may cut.
func (n *namespace) noteRuns() {
	for name, since := range n.runningSince {
		k := key{thing.Job, name}
		t := n.byKey[k]
		if t == nil {
			i, _ := n.indexOf(k)
			t = &n.listed[thing.Job][i]
		}

		if t.State != thing.Running {
			t.Reason = joinReasons("running since "+since, t.Reason)
		}
	}
}

func isBadJobState(state string) bool {
	return state == thing.Failed || state == thing.Hung || state == thing.Late
}

func ofJob(j *wire.Job) wire.Thing {
	t := wire.Thing{NS: j.NS, ThingRef: wire.ThingRef{Kind: thing.Job, Name: j.ID, State: j.State}, Service: j.Service}
	last := cmp.Or(j.LastRun, new(wire.Run))

	switch j.State {
	case thing.Late:
		t.Since, t.Reason = j.DueAt, "it has missed a run"
	case thing.Failed, thing.Hung:
		if last.Result != wire.RunOK { // a success that began earlier clears nothing
			t.Since, t.Reason = last.EndedAt, words.Line(last.Reason, maxReason)
		}
	case thing.Running:
		t.Since = j.RunningSince
	case thing.Waiting:
		t.Reason = "its next run is not overdue yet"
	case thing.OK:
		t.Since = j.SucceededAt
	}

	if j.RetryUntil != 0 && !isBadJobState(j.State) {
		t.Reason = "its last attempt has failed, and awaits a retry"
	}
	return t
}
