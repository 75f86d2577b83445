package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

const maxReason = 300 // bytes of a client's text in a reason

// listedJob is a job as a list shows it.
type listedJob struct {
	id, service   string
	state, reason string
	severity      string // "" unless its failure awaits an incident
	since         wire.Time
	runningSince  string // in the job's zone; "" unless a run is in progress
	isPlain       bool   // it has no record, so its pings change nothing that a follower sees
}

func (j *listedJob) listedAs() string { return j.id }

func (j *listedJob) thing(ns string) wire.Thing {
	return wire.Thing{
		NS:       ns,
		ThingRef: wire.ThingRef{Kind: thing.Job, Name: j.id, State: j.state},
		Service:  j.service,
		Severity: j.severity,
		Since:    j.since,
		Reason:   j.reason,
	}
}

// readJob returns the job of an id. An id whose pinged lease is of another kind is listed as that, unless the lease has
// left, as it does in a pause.
func (n *roster) readJob(id string) (_ *listedJob, listed bool) {
	k := key{thing.Job, id}
	delete(n.ended, k)

	var spec lease.Spec
	var end lease.EndRecord // zero while the id has a lease
	var lives bool
	n.replay.read(func(r *registry.Replica) {
		spec, _ = r.Query().LatestSpec(n.name, id)
		lives = r.Leases().EpochOf(n.name, id) != 0
		if !lives {
			end, _ = r.History().EndRecord(n.name, id)
		}
	})

	isOtherKind := spec.Pinged && spec.Kind(id) != lease.Job
	if isOtherKind && (lives || end.Died()) {
		if !lives {
			n.ended[k] = end.Epoch
		}
		return nil, false
	}

	j := job.Load(n.replay.view, n.name, id)
	switch {
	case !j.Exists():
		return nil, false
	case lives && !spec.Pinged:
		n.replay.displaced[place{n, k}] = struct{}{}
	case end.Epoch != 0 && j.IsPlain():
		n.ended[k] = end.Epoch
	}

	entry := ofJob(new(j.Wire(false)))
	entry.isPlain = j.IsPlain()
	if isBadJobState(entry.state) && n.isUnevaluated(k, end.Revision) && !n.toleratesFailures(id) {
		entry.severity = wire.SeverityWarning
	}
	return entry, true
}

func (n *roster) toleratesFailures(id string) bool {
	return slices.ContainsFunc(expectationsIn(n.replay.incidents.Expectations, n.name), func(x wire.Expectation) bool {
		return x.Tolerate > 0 && x.Subject == wire.Subject{Kind: wire.SubjectJob, Name: id}
	})
}

// completeJob gives a job of a page the time of its last plain ping. It also mentions a run that the state hides, so
// that nobody starts the job twice. The run comes first in the reason, which a table may cut.
func (n *namespace) completeJob(t *wire.Thing) {
	listed, found := n.jobs.find(t.Name)
	if !found {
		return
	}

	if listed.isPlain && t.State == thing.OK {
		t.Since = cmp.Or(job.Load(n.view, n.name, t.Name).Wire(false).SucceededAt, t.Since)
	}
	if listed.runningSince != "" && t.State != thing.Running {
		t.Reason = joinReasons("running since "+listed.runningSince, t.Reason)
	}
}

func isBadJobState(state string) bool {
	return state == thing.Failed || state == thing.Hung || state == thing.Late
}

func ofJob(j *wire.Job) *listedJob {
	entry := &listedJob{id: j.ID, service: strings.Clone(j.Service), state: j.State}
	last := cmp.Or(j.LastRun, new(wire.Run))

	switch j.State {
	case thing.Late:
		entry.since, entry.reason = j.DueAt, "it has missed a run"
	case thing.Failed, thing.Hung:
		if last.Result != wire.RunOK { // a success that began earlier clears nothing
			entry.since, entry.reason = last.EndedAt, words.Line(last.Reason, maxReason)
		}
	case thing.Running:
		entry.since = j.RunningSince
	case thing.Waiting:
		entry.reason = "its next run is not overdue yet"
	case thing.OK:
		entry.since = j.SucceededAt
	}

	if j.RetryUntil != 0 && !isBadJobState(j.State) {
		entry.reason = "its last attempt has failed, and awaits a retry"
	}
	if j.RunningSince != 0 {
		entry.runningSince = job.FormatTime(j.RunningSince, j.TZ)
	}
	return entry
}
