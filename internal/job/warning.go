package job

import (
	"cmp"
	"math"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const displacedText = "is late: a registered lease has taken its id, so its pings are refused; end that lease, or retire the job"

// warning says what is wrong with a job although no run is bad yet.
type warning struct {
	text      string    // follows the name of the job; empty if nothing is wrong
	topic     string    // see incident.Finding
	host      string    // of the run
	changesAt wire.Time // even without a report; 0 if it does not
}

func (j *Job) warning() warning {
	if j.IsPaused() || j.foreign {
		return warning{}
	}

	if silent := j.newest(j.isSilent); silent != nil {
		return j.warnOfSilence(silent)
	}
	return j.warnOfStop()
}

// isSilent reports whether the heartbeats of a run have stopped, and the job still waits for its result.
func (j *Job) isSilent(r *run) bool {
	isAwaited := r.isRunning() || r.Result == wire.RunUnknown && j.blocksOnce(r)
	return r.SilentSince != 0 && isAwaited
}

func (j *Job) warnOfSilence(r *run) warning {
	w := warning{topic: "silent", host: r.host()}
	w.text = "has a silent run" + r.onHost() + ": its last heartbeat was at " + j.format(r.SilentSince)

	if advice := j.adviseOnBlock(r); advice != "" {
		w.text += "; " + advice
		w.changesAt = j.hangsAt(r)
	} else {
		w.text += "; it counts as hung at " + j.format(max(j.hangsAt(r), r.GraceEnd))
	}
	return w
}

// adviseOnBlock says how to free the job of a silent run that blocks the runs with Once. For any other run it returns "".
func (j *Job) adviseOnBlock(r *run) string {
	if j.Claimed == "" || !j.blocksOnce(r) {
		return ""
	}

	free := words.Command("ping", j.who.NS, j.who.ID, "--stopped")
	return "--once is blocked until " + j.format(j.hangsAt(r)) + "; if the run is gone, free it (" + free + ")"
}

// hungBlocker returns the hung run that blocks the runs with Once, or nil.
func (j *Job) hungBlocker() *run {
	return j.newest(func(r *run) bool { return r.Result == wire.RunHung && j.adviseOnBlock(r) != "" })
}

// Advice says how to free the job of a hung run that blocks the runs with Once. It is "" if there is none.
func (j *Job) Advice() string {
	if r := j.hungBlocker(); r != nil {
		return j.adviseOnBlock(r) + "."
	}
	return ""
}

// shownWarning is the warning of the job, or else the block by a hung run. That needs no finding, since its failure has an incident.
func (j *Job) shownWarning() string {
	text := j.warning().text
	if r := j.hungBlocker(); text == "" && r != nil {
		return "has a silent run" + r.onHost() + ": " + j.adviseOnBlock(r)
	}
	return text
}

// warnOfStop warns of a stopped run from the time at which the job would have been late.
func (j *Job) warnOfStop() warning {
	if j.ExcusedDue == 0 || j.inTrouble() {
		return warning{}
	}

	lateAt := j.ExcusedDue + j.grace()
	isRepeated := j.newest(func(r *run) bool { return r.isRunning() && r.StartedAt <= lateAt }) != nil
	switch {
	case isRepeated, j.dueAfter(j.ExcusedDue) <= lateAt: // the next run is soon enough
		return warning{}
	case j.now < lateAt:
		return warning{changesAt: lateAt}
	}
	return warning{
		topic: "stopped",
		text:  "has skipped a run: the run that was due at " + j.format(j.ExcusedDue) + " was stopped, and has not been repeated",
	}
}

// finding returns what is wrong with the job and no lease shows, or nil. changesAt is in cluster time.
func (j *Job) finding() (_ *incident.Found, changesAt int64) {
	w := j.warning()
	if r := j.hungBlocker(); r != nil { // the advice ends with the block
		w.changesAt = min(cmp.Or(w.changesAt, math.MaxInt64), j.hangsAt(r))
	}

	changesAt = math.MaxInt64
	if w.changesAt != 0 {
		changesAt = j.clusterMS + min(int64(w.changesAt-j.now), maxDriftMS) // the wall clock may jump
	}

	f := incident.Finding{Source: wire.SourceJob, Text: w.text, Topic: w.topic, Warning: true}
	if j.isDisplaced() {
		f = incident.Finding{Source: wire.SourceJob, Text: displacedText}
	}
	if f.Text == "" {
		return nil, changesAt
	}

	l := j.labels()
	member := incident.NewMember(j.who.ID, l.Service, "", l.Tags)
	member.Host = w.host
	return &incident.Found{
		Finding:   f,
		NS:        j.who.NS,
		Subject:   wire.Subject{Kind: wire.SubjectJob, Name: j.who.ID},
		Member:    member,
		Addressed: j.addressed,
	}, changesAt
}

// WarningEnd says how the warning of a job has ended, after the name of the job.
func (j *Job) WarningEnd() string {
	switch {
	case !j.exists:
		return "was retired"
	case j.IsPaused():
		return "was paused"
	case j.inTrouble():
		return thing.Predicate(j.State)
	case j.oldestRunning() != nil:
		return "is running again"
	case len(j.Runs) > 0 && j.Runs[0].Result == wire.RunStopped && j.Runs[0].SilentSince != 0:
		return "no longer has a silent run"
	case j.newest((*run).hasEnded) != j.lastSuccess(), j.State != wire.JobOK:
		return "no longer has a warning"
	}
	return "is ok again"
}
