package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const (
	// retryMS is how long after the end of a run a report with its id is taken for a retry.
	retryMS = 10 * 60_000
	// restartMS is the same for the start of a run that has no id.
	restartMS = 30_000
)

// Report is the start, the end or some output of one run.
type Report struct {
	wire.RunReport
	Ping   registry.Ping // describes the lease, and says whether the run has failed
	Timing TimingChange
	Log    bool // it only adds output
	Plain  bool // by itself it gives the job no record
	Keyed  bool // it came with a ping key
	// AwaitRetry reports a failure of this run only if no retry has succeeded when the grace ends.
	AwaitRetry bool
}

// isHeartbeat reports whether a report says that its run is in progress, and will say so again.
func (r *Report) isHeartbeat() bool { return r.Heartbeat || r.Alive }

// isWrapped reports whether only a wrapper, which knows how long its run has taken, sends such a report.
func (r *Report) isWrapped() bool { return r.isHeartbeat() || r.Stopped }

func (r *Report) isResult() bool { return !r.Start && !r.Log && !r.Stopped }

// refutesFailure reports whether the run of a report cannot have failed before it.
func (r *Report) refutesFailure() bool {
	isSuccess := r.isResult() && !r.Ping.Failed
	return !r.Once && (r.isHeartbeat() || isSuccess)
}

// Report applies a report. Its error is a *wire.Problem. maxTTL limits a changed timing.
func (j *Job) Report(r Report, maxTTL time.Duration) error {
	if j.recorded = j.recorded || !r.Plain; !j.recorded || j.foreign { // the registry refuses the ping of a foreign lease
		j.inheritFromLeave(&r.Ping)
		j.countPlainPing(&r.Ping)
		j.ping, j.leaves = &r.Ping, false
		return nil
	}
	if r.Stopped && r.ID == "" && !j.exists {
		return wire.NewProblem(wire.CodeNotFound, "namespace "+j.who.NS+" has no job "+j.who.ID+": rollcall jobs lists them")
	}

	defer j.nameHost(r.ID, hostIn(r.Ping.Meta.Set))
	run := j.runFor(&r)
	if run != nil && run.Guessed && r.refutesFailure() {
		j.detachFailure(run)
	}
	isKnown := run != nil && (!r.Once || run.isRunning())
	if r.isHeartbeat() && isKnown { // the parameters of an old run must not undo those of a newer one
		j.beat(run, r.Alive)
		return nil
	}
	if err := j.takeTiming(&r, run, maxTTL); err != nil {
		return err
	}
	j.Labels = &labels{*cmp.Or(r.Ping.Service, &j.Labels.Service), *cmp.Or(r.Ping.Tags, &j.Labels.Tags)}
	switch {
	case r.Log:
		j.log(&r, run)
	case r.Stopped:
		return j.stop(&r, run)
	case r.Start:
		return j.start(&r, run)
	default:
		j.end(&r, run)
	}
	return nil
}

// takeTiming applies the timing of a report. known is its run, or nil.
func (j *Job) takeTiming(r *Report, known *run, maxTTL time.Duration) error {
	own := r.Timing.applyTo(j.Own, int64(r.Ping.TTL))
	if own.Schedule == "" {
		own.TTLMS = cmp.Or(own.TTLMS, int64(r.Ping.DefaultTTL))
	}

	if own != j.Own {
		given := own
		given.TZ = *cmp.Or(r.Timing.TZ, new("")) // a chosen zone need not have a name
		if field, err := CheckTiming(given, maxTTL, j.now.Time()); err != nil {
			return invalid(field, err.Error())
		}
	}

	switch {
	case r.Timing.TZ != nil || ZoneOf(own.Schedule) != "":
		j.OtherZones = nil
	case r.Timing.Schedule != nil && own.Schedule != "" && len(r.Timing.Zones) > 0:
		if zones := j.chooseZones(r, own, known); len(zones) > 0 {
			own.TZ, j.OtherZones = zones[0], zones[1:]
		}
	}

	j.Keyed, j.Heard = j.Keyed || r.Keyed && !j.Heard, true
	j.NamesTTL = j.NamesTTL || r.Ping.TTL != 0
	j.retime(j.Declared, own)
	return nil
}

func invalid(field, detail string) error {
	p := wire.NewProblem(wire.CodeInvalidRequest, field+": "+detail)
	p.Field = field
	return p
}

// runFor returns the known run that a report is about, or nil.
func (j *Job) runFor(r *Report) *run {
	return j.newest(func(known *run) bool {
		switch {
		case known.ID != r.ID:
			return r.ID == "" && !r.Start && j.awaitsResult(known, r)
		case r.isHeartbeat(), known.Guessed && !r.Start:
			return true
		case known.Result == wire.RunUnknown:
			return r.ID != "" && !r.Start
		case known.isRunning():
			return r.ID != "" || !r.Start || j.now-known.StartedAt < restartMS
		case known.Result == wire.RunHung:
			return r.Once || !r.Start && (r.ID != "" || known == j.Runs[0])
		}
		return r.ID != "" && known.hasEnded() && j.now-known.EndedAt < retryMS
	})
}

// awaitsResult reports whether a result without an id can belong to a run that has one.
func (j *Job) awaitsResult(known *run, r *Report) bool {
	switch {
	case known.isRunning():
		return r.Ping.Failed || known.heardAt == 0
	case (r.Ping.Failed || r.Stopped) && known.ID == j.ClaimedBy: // an operator or a supervisor frees the claim
		return !known.hasEnded() && j.now < max(j.ClaimedUntil, j.hangsAt(known))
	}
	return j.isHungBySilence(known) && known == j.newest((*run).hasResultOrHung)
}

// detachFailure is for a run that has outlived the failure that it was given. That failure becomes a run of its own.
func (j *Job) detachFailure(r *run) {
	failure := &run{Run: r.Run, Revision: r.Revision, Standing: r.Standing, GraceEnd: r.GraceEnd}
	failure.ID, failure.Host, failure.StartedAt, failure.DurationMS = "", "", 0, 0

	*r = run{Run: wire.Run{ID: r.ID, Result: wire.RunUnknown, Host: r.Host, StartedAt: r.StartedAt}, GraceEnd: r.GraceEnd}
	j.Runs = slices.Insert(j.Runs, slices.Index(j.Runs, r), failure)
}

func (j *Job) log(r *Report, run *run) {
	if r.Output == "" {
		return
	}
	if run == nil && (len(j.Runs) == 0 || j.Runs[0].Result != wire.RunLog) {
		j.add(wire.Run{Result: wire.RunLog})
	}
	if run == nil {
		run = j.Runs[0]
		run.EndedAt = j.now
	}
	run.addOutput(r.Output)
}

func (j *Job) start(r *Report, known *run) error {
	if known != nil && (!r.Once || known.isRunning()) {
		return nil
	}
	if r.Once {
		if err := j.claim(r); err != nil {
			return err
		}
	}

	run := j.begin(r)
	if r.isHeartbeat() {
		j.raiseIfOverdue(run)
	}
	return nil
}

// begin adds the run of a report as in progress.
func (j *Job) begin(r *Report) *run {
	j.countSkippedMisses(j.now)
	idle := j.oldestRunning() == nil
	run := j.add(wire.Run{ID: r.ID, Result: wire.RunRunning, Host: r.Host, StartedAt: j.now})
	run.addOutput(r.Output)
	if r.isWrapped() { // the start and earlier heartbeats may have been lost
		run.StartedAt = j.now - wire.Time(r.DurationMS)
	}
	if r.isHeartbeat() {
		j.hear(run, r.Alive)
	}
	run.Untimed = r.Alive && !r.Once && r.Timing.IsZero()
	j.allowRetry(r, run, run.StartedAt)

	if !j.IsPaused() {
		run.DueBefore = j.dueOfRun(run.StartedAt)
	}
	if j.Misses = 0; j.runLimit() > 0 || !j.Leased && idle {
		j.Due = j.dueAfterRun(run.StartedAt)
	}

	if !j.inTrouble() && !j.IsPaused() && !j.leaseSuits(r) { // a start is no recovery
		j.ping, j.leaves = &r.Ping, false
	}
	return run
}

// leaseSuits reports whether a wrapped run can start without a change of the lease. A ping would shorten its TTL, and
// the result would restore it, so a frequent job would fill the history with events.
func (j *Job) leaseSuits(r *Report) bool {
	sameHost := hostIn(j.leaseMeta) == cmp.Or(hostIn(r.Ping.Meta.Set), r.Host)
	sameDeadline := j.Leased && j.deadline() == j.Deadline
	return r.isWrapped() && sameDeadline && sameHost
}

func (j *Job) end(r *Report, run *run) {
	result := wire.RunOK
	if r.Ping.Failed {
		result = wire.RunFailed
	}
	repeated := run != nil && run.Result == result
	if repeated && (r.Ping.Failed || run != j.Runs[0]) { // a retry, which may only renew the latest success
		return
	}
	counted := r.ID != "" && run != nil && run.Result == wire.RunHung && run.Standing == reported && j.State == wire.JobHung
	run = j.recordResult(r, run, result)

	switch {
	case j.IsPaused():
		j.endDuringPause(r, run, repeated)
	case !r.Ping.Failed:
		if !repeated {
			j.clearBy(run)
		}
		if !j.inTrouble() {
			j.State, j.ping, j.leaves = wire.JobOK, &r.Ping, false
		}
	case counted: // one run is one failure
		j.settle()
	case j.awaitRetry(run):
		j.settle()
		if r.Ping.Failed, r.Ping.Reason = false, ""; !j.inTrouble() {
			j.ping = &r.Ping
		}
	default:
		j.raise(run)
		j.ping, j.leaves = &r.Ping, false
	}
}

// recordResult stores a result in its run, which is new unless it is known, and moves the due time.
func (j *Job) recordResult(r *Report, run *run, result string) *run {
	j.countSkippedMisses(j.now - wire.Time(r.DurationMS))
	began := j.now // for a known run, the order of j.Runs says which runs began before it
	if run == nil || run.hasEnded() && run.Result != result {
		run, began = j.add(wire.Run{ID: r.ID, Host: r.Host}), j.now-wire.Time(r.DurationMS)
		j.allowRetry(r, run, began)
		if j.Due = j.dueAfterRun(began); r.DurationMS > 0 {
			run.StartedAt = began
		}
	}

	if !run.hasEnded() && run.StartedAt != 0 {
		j.allowRetry(r, run, run.StartedAt)
		run.DurationMS = cmp.Or(r.DurationMS, max(1, int64(j.now-run.StartedAt)))
		if r.DurationMS > 0 { // the start may have been delayed
			run.StartedAt = min(run.StartedAt, j.now-wire.Time(r.DurationMS))
		}
	}
	if !run.hasEnded() {
		run.Result, run.Reason, run.EndedAt, run.Revision = result, r.Ping.Reason, j.now, 0
		run.Guessed, run.Overtaken, run.heardAt = r.Ping.Failed && r.ID != run.ID, false, 0
		run.addOutput(r.Output)
	}

	for _, earlier := range j.Runs[slices.Index(j.Runs, run):] {
		if earlier.isRunning() && earlier.heardAt != 0 { // after a failover, the leader may not have reported it yet
			j.raiseIfOverdue(earlier)
		}
		if earlier.isRunning() && earlier.StartedAt <= began { // it was probably killed; if not, a heartbeat or its result corrects this
			earlier.Result = wire.RunUnknown
		}
	}
	run.DueBefore, j.ExcusedDue = 0, 0
	j.Due, j.Misses = max(min(j.Due, j.dueAfterEarlyRun(j.now)), j.dueAfter(j.now)), 0
	return run
}
