package incident

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Rule 6: repeated warnings wait FlapHold. A subject flaps after two repeats, each within flapMemoryMS of the last
// failure or recovery. Further warnings, "is back" and the incident's end then wait for FlapHold without a failure.
// A subject that is down for the grace period is still news, because news.report tells each fall that an outage shows.

// FlapHold is how long the recovery of a flapping subject must last.
const FlapHold = 10 * time.Minute

const (
	flapHoldMS = int64(FlapHold / time.Millisecond)

	// flapRounds is the length of a series from which the subject flaps: the first failure, and its repeats.
	flapRounds = 3

	// flapMemoryMS is how soon after a failure, or after the recovery from it, a repeat continues the series.
	flapMemoryMS = 30 * 60_000

	// nextRunMS is how long after one bad run of a job the next one is news, although the job has not
	// recovered. Reminders cover the jobs that run more often.
	nextRunMS = 4 * 60 * 60_000
)

// series is a failure and its repeats. It outlasts an incident.
type series struct {
	rounds  int
	beganAt wire.Time
	worst   int // the most instances that the subject has lacked during the series
}

// seriesState is the state of a series.
//
//	calm --failure--> failed --repeats--> flapping
//	failed, flapping --flapMemoryMS without a failure or an incident--> calm
type seriesState uint8

const (
	seriesCalm     seriesState = iota // nothing has failed lately
	seriesFailed                      // each failure is news
	seriesFlapping                    // repeats are no news, and a return must last for FlapHold
)

func (sr series) state() seriesState {
	switch {
	case sr.rounds == 0:
		return seriesCalm
	case sr.rounds < flapRounds:
		return seriesFailed
	}
	return seriesFlapping
}

// IsFlapping reports whether the subject fails so often that a recovery must last for FlapHold.
func (in *Incident) IsFlapping() bool { return in.Memo.series().state() == seriesFlapping }

func (w *warning) isCalm() bool { return w.series.state() == seriesCalm }

func (w *warning) isFlapping() bool { return w.series.state() == seriesFlapping }

// isStillFlapping reports whether the subject flaps, and has failed within FlapHold.
func (w *warning) isStillFlapping(now int64) bool {
	return w.isFlapping() && now < w.lastFailedAt()+flapHoldMS
}

// holdMS returns how long a return must last before an id is back, or the warning ends.
func (w *warning) holdMS() int64 {
	if w.isFlapping() {
		return flapHoldMS
	}
	return minUptimeMS
}

// add adds a failure after which the subject lacks some instances, and reports whether the failure is news.
func (sr *series) add(s *subject, l *loss, lacking int) (isNews bool) {
	sr.forgetIfOld(s.now() - s.record.warning.lastFailedAt())

	r := round{
		isRepeat: sr.isRepeat(s, l),
		isWorse:  lacking > sr.worst,
		isSpare:  l.atStart && s.hasEnough(),
	}
	sr.worst = max(sr.worst, lacking)
	sr.count(s, l, r)
	isNews = sr.letsThrough(s, l, r) && s.addsToListed(&l.Failure)

	if l.Cause == wire.IncidentCrashLoop { // this one failure stands for several takeovers
		sr.rounds = max(sr.rounds, flapRounds)
	}
	return isNews
}

// round is what a failure means for its series.
type round struct {
	isRepeat bool // see series.isRepeat
	isWorse  bool // the subject lacks more instances than ever during the series
	isSpare  bool // it is a failed start beside enough others, which costs the service nothing
}

// count counts a failure if it is a further round.
func (sr *series) count(s *subject, l *loss, r round) {
	if sr.state() == seriesCalm {
		sr.begin(s, l)
		return
	}
	if !r.isRepeat || r.isSpare {
		return
	}

	// The same trouble may spread to further instances, or hit an id again before it has recovered.
	spreads := r.isWorse && s.record.warning.hasFailures()
	if !spreads && !s.hasNotRecovered(l.ID) {
		sr.rounds++
	}
}

// letsThrough reports whether the series allows news of a failure.
func (sr *series) letsThrough(s *subject, l *loss, r round) bool {
	switch {
	case !s.record.news.wasReported():
		return true
	case r.isSpare && s.record.warning.start.hasFailed(): // one warning covers all replicas and restarts of a release
		return false
	case !r.isRepeat:
		return true
	case l.Cause == wire.IncidentCrashLoop:
		return sr.state() != seriesFlapping
	}
	return r.isWorse || sr.rounds <= flapRounds // the failure that begins the flapping says so
}

// addsToListed reports whether a failure tells receivers more than the incident has told them of its id. Until the id
// is back, which takes FlapHold if the subject flaps, they take it to be down anyway.
func (s *subject) addsToListed(f *Failure) bool {
	earlier, listed := s.record.failures.find(f.ID)
	switch {
	case !listed, earlier.BackAt != 0, earlier.Reported == 0:
		return true
	case f.Died && !earlier.Died, f.WasCritical && !earlier.WasCritical:
		return true
	}

	isRun := f.Result != ""
	return isRun && f.At-earlier.At >= nextRunMS
}

// begin begins a series with a failure.
func (sr *series) begin(s *subject, l *loss) {
	sr.rounds = 1
	sr.beganAt = s.wall(l.had.heardAt)

	if l.change.End == Expired { // instances that registered within minUptimeMS of this one are no successors
		sr.beganAt = max(sr.beganAt, l.lease.GrantedAt+minUptimeMS)
	}
}

// addShortage adds a round for an expectation that was not met.
func (sr *series) addShortage(s *subject) {
	sr.forgetIfOld(s.now() - s.record.warning.lastFailedAt())
	sr.rounds++
}

// forgetIfOld ends the series if it has been quiet for too long.
func (sr *series) forgetIfOld(quietForMS int64) {
	if quietForMS > flapMemoryMS {
		sr.rounds, sr.worst = 0, 0
	}
}

// continued returns the series with which the next incident begins, some time after the end of this one.
func (sr series) continued(quietForMS int64) series {
	sr.worst = 0
	sr.forgetIfOld(quietForMS)
	return sr
}

// isRepeat reports whether an instance has failed before, or has started since the series began, as in a crash loop
// with changing ids.
func (sr *series) isRepeat(s *subject, l *loss) bool {
	if s.policy().singleID || s.record.failures.has(l.ID) {
		return true
	}

	grantedAt := l.lease.GrantedAt
	return grantedAt == 0 || grantedAt >= sr.beganAt || s.previous.lists(l.ID)
}

// hasNotRecovered reports whether an id has failed, and has not been healthy for minUptimeMS since.
func (s *subject) hasNotRecovered(id string) bool {
	f, listed := s.record.failures.find(id)
	return listed && (f.HealthySince == 0 || s.now()-f.HealthySince < minUptimeMS)
}

// recallUntold makes news of the failures that flapping has kept back, at a new low or after FlapHold.
func (w *warning) recallUntold(s *subject, fallen bool) {
	if !w.isFlapping() || !w.isStillWrong(s) {
		return
	}
	if !fallen && w.isStillFlapping(s.now()) {
		return
	}

	failures := &s.record.failures
	for i, f := range failures.all() {
		if f.Untold && f.HealthySince == 0 {
			f.isNews, f.Untold = true, false
			failures.set(i, f)
		}
	}
}

// nextRecallTime returns when the failures that flapping keeps back become news.
func (w *warning) nextRecallTime(s *subject) int64 {
	if !w.isFlapping() {
		return never
	}
	return s.ifAhead(w.lastFailedAt() + flapHoldMS)
}

// WasKeptBack reports whether nobody has heard of a failure only because its subject flaps.
func (f *Failure) WasKeptBack() bool { return f.Untold && f.Reported == 0 && !f.Silenced }

// HadToLast reports whether the return of a failed id has counted only after FlapHold. One from before the latest
// bad news may be older than the flapping.
func (in *Incident) HadToLast(f *Failure) bool {
	return in.IsFlapping() && (f.Returned > in.Worsened || f.Untold)
}
