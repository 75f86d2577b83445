package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// Rule 5: the warning ends when the service has its minimum, or else its former size. An instance that returns under
// its old id counts again after minUptimeMS, and one with a new id after steadyMS. If a deploy makes the former size a
// guess, guessLapseMS without a failure also suffices.

const (
	// minUptimeMS is how long the return of an id must last. A job that registers only to report its next failure is
	// not back.
	minUptimeMS = 1000

	// maxUnnoticedMS limits the wait for the expiry of instances that may have died with a failed one.
	maxUnnoticedMS = 10 * 60_000

	// deployWindowMS is how long before a failure a deploy makes the former size a guess.
	deployWindowMS = 30_000
	// guessLapseMS is how long after the deploy and the last failure such a size no longer counts.
	guessLapseMS = 10 * 60_000

	// toleranceResetMS is how long a subject must be healthy for its tolerated failures to be forgotten. It lets the
	// failures of a crash loop add up.
	toleranceResetMS = 10 * 60_000
)

// warning follows the failures of a subject during one incident. Whether they are news is in flapping.go.
type warning struct {
	failures int
	failedAt int64 // the latest failure or unmet expectation, or else the end of the previous incident
	ttlMS    int64 // the longest of a failed lease

	had      size
	unsureAt int64 // the time of the deploy that makes the size a guess; 0 if it is known
	finished int   // how many of the failed ids have done their work since; see finish.go

	series series
	start  start
	ending string // the outcome, if the only instance has run again and left cleanly
}

// warningState is the state of a warning. Another failure leads back to lacking from any state.
//
//	lacking --minimum or former size--> recovering --the return lasts--> ends as recovered
//	lacking --deploy--> guessing --guessLapseMS--> ends as withdrawn
//	lacking --batch work completes--> finishing --a moment--> ends as finished, retired or paused
type warningState uint8

const (
	warningLacking    warningState = iota // the subject has fewer instances than it wants
	warningRecovering                     // it has them
	warningGuessing                       // it lacks only a size that was a guess
	warningFinishing                      // it has done its work, and wants no instance
	warningUnfounded                      // nothing has failed, and the expectation is gone
	warningOverflow                       // it stands for other subjects, and lasts until it is dismissed
)

func (w *warning) state(s *subject) warningState {
	switch {
	case s.record.isOverflow():
		return warningOverflow
	case !w.hasFailures() && s.minimum() == 0 && !s.isStopped():
		return warningUnfounded
	case w.isFinishing():
		return warningFinishing
	case s.hasEnough():
		return warningRecovering
	case w.lacksOnlyAGuess(s):
		return warningGuessing
	}
	return warningLacking
}

// nextEnd returns how and when the warning ends unless something else happens. The outcome is "" if it does not.
func (w *warning) nextEnd(s *subject) (outcome string, at int64) {
	switch w.state(s) {
	case warningUnfounded:
		return wire.OutcomeWithdrawn, s.now()

	case warningGuessing:
		return wire.OutcomeWithdrawn, max(w.failedAt, w.unsureAt) + guessLapseMS

	case warningFinishing:
		if s.checks.any() {
			return "", 0
		}
		if w.ending == wire.OutcomeFinished {
			return w.ending, w.failedAt + w.holdMS()
		}
		return w.ending, w.failedAt + minUptimeMS

	case warningRecovering:
		holdMS := w.holdMS()
		if w.start.hasFailed() {
			holdMS = failedStartHoldMS
		}

		at = w.returnCountsAt(s, s.wanted(), holdMS)
		if at <= s.now() && s.checks.anyFailedInIncident(s) {
			return "", 0
		}
		return wire.OutcomeRecovered, at
	}
	return "", 0
}

func (w *warning) hasFailures() bool { return w.failures > 0 }

// hasMoreFailuresThan compares the number of failures, listed or not.
func (w *warning) hasMoreFailuresThan(n int) bool { return w.failures > n }

// lastFailedAt returns the time of the latest failure.
func (w *warning) lastFailedAt() int64 { return w.failedAt }

func (w *warning) isFinishing() bool { return w.ending != "" }

// resume takes back an ending.
func (w *warning) resume() { w.ending = "" }

// isStillWrong reports whether the subject is in the trouble that the warning is about.
func (w *warning) isStillWrong(s *subject) bool {
	return s.record.isOverflow() || !s.hasEnough() && !w.isFinishing()
}

// wanted returns with how many healthy instances the warning ends. To end an outage, fewer may do; see required.
func (s *subject) wanted() int {
	if s.minimum() > 0 {
		return s.minimum()
	}
	if s.policy().watched {
		return max(s.watchers.reporting, 1)
	}
	if s.record == nil || !s.policy().keepsSize {
		return 1
	}

	w := &s.record.warning
	return max(w.had.instances-w.finished, 1)
}

// hasEnough reports whether the subject has its wanted instances.
func (s *subject) hasEnough() bool { return s.count() >= s.wanted() }

// add adds a failure, and reports whether it is news.
func (w *warning) add(s *subject, l *loss) (isNews bool) {
	had := l.had
	if had.heardAt < s.previous.endedAt { // the instance was dead already when the last incident ended
		had.instances = max(had.instances, s.previous.warning.had.instances)
	}
	w.had.raise(had)

	lacking := max(w.had.instances, s.minimum()) - s.instances()
	isNews = w.series.add(s, l, lacking)

	if streak := l.change.Details.ResumedStreak; streak > 0 { // a pause neither restores the tolerance nor uses it up
		w.failures = max(w.failures, streak)
	} else {
		w.failures++
	}
	w.failedAt = s.now()
	w.ttlMS = max(w.ttlMS, l.ttlMS)
	w.resume()
	w.start.noteFailure(l)
	return isNews
}

// addShortage begins the warning of a subject that has been below its minimum since a time, although nothing has failed.
func (w *warning) addShortage(s *subject, since int64) {
	w.series.addShortage(s)
	w.had.servers = s.serversAt(since - 1)
	w.failedAt = s.now()
}

// addNotice begins a warning that is no step towards flapping.
func (w *warning) addNotice(s *subject) { w.failedAt = s.now() }

// newTally returns a warning that only counts failures of leases with a TTL. It has no size, and never flaps. Its one
// round makes the subject remember it after its end.
func newTally(ttlMS int64) warning { return warning{ttlMS: ttlMS, series: series{rounds: 1}} }

// tally counts a failure in such a warning.
func (w *warning) tally(now int64) {
	w.failures++
	w.failedAt = now
}

// followReturn collects the evidence for the end of the warning. after is the lease that belongs to the subject.
func (w *warning) followReturn(s *subject, c *Change, after *Lease) {
	failures := &s.record.failures
	failures.noteHealth(c.ID, after.State == Healthy, s.now())
	w.start.follow(s, c, after)

	failures.noteRun(c, after, s.wallNow())
	if w.finished > 0 || c.completes() {
		w.finished = failures.countFinished()
	}

	if s.hasEnough() {
		w.resume()
	} else if outcome := s.outcomeOfWork(c, after, w.finished); outcome != "" {
		w.ending = outcome
	}
}

// confirmReturns marks the failed ids that have been healthy for long enough as back.
func (w *warning) confirmReturns(s *subject) {
	failures := &s.record.failures
	for i := range failures.all() {
		if !failures.all()[i].isReturning() {
			continue
		}

		f := failures.all()[i]
		if s.isBefore(w.backAt(&f)) {
			continue
		}

		f.BackAt = s.wall(f.HealthySince)
		if f.Reported != 0 {
			f.Returned = s.step()
		}
		failures.set(i, f)
	}
}

// backAt returns when a failed id that is healthy counts as back.
func (w *warning) backAt(f *Failure) int64 { return f.HealthySince + w.holdMS() }

// nextTime returns when the warning can change without any event.
func (w *warning) nextTime(s *subject) int64 {
	_, endsAt := w.nextEnd(s)
	next := min(s.ifAhead(endsAt), w.nextRecallTime(s))

	failures := s.record.failures.all()
	for i := range failures {
		if f := &failures[i]; f.isReturning() {
			next = min(next, s.ifAhead(w.backAt(f)))
		}
	}
	return next
}

// isReturning reports whether a failed id is healthy, but does not count as back yet.
func (f *Failure) isReturning() bool { return f.BackAt == 0 && f.HealthySince != 0 }

// returnCountsAt returns when a count of at least n, which the subject has now, becomes evidence. It must last for
// holdMS at least.
func (w *warning) returnCountsAt(s *subject, n int, holdMS int64) int64 {
	r := s.record
	since := w.goodSince(s, n)
	if r.isOnlyShortage() { // nobody has heard of it, so there is nothing to prove
		return since + minUptimeMS
	}
	if r.hidden && !s.policy().judgedByRuns {
		holdMS = toleranceResetMS
	}

	held := max(since, w.failedAt) + holdMS
	if r.failures.areAllHealthy() {
		return held
	}

	// New ids stand in for the failed ones. Instances that died with those count as healthy for another TTL.
	return max(held, since+s.steadyMS(), w.failedAt+w.unnoticedMS()+minUptimeMS)
}

// displayedHoldMS approximates returnCountsAt as a duration. It is only for display.
func (w *warning) displayedHoldMS(s *subject) int64 {
	if s.record.failures.areAllHealthy() {
		return w.holdMS()
	}
	return max(w.holdMS(), s.steadyMS(), w.unnoticedMS())
}

// goodSince returns since when the subject has had a count of at least n, and no failed start.
func (w *warning) goodSince(s *subject, n int) int64 {
	return max(s.reachedAt(n), w.start.succeededAt())
}

// unnoticedMS returns how long a dead instance can count as healthy.
func (w *warning) unnoticedMS() int64 { return min(w.ttlMS, maxUnnoticedMS) }

// endDate returns the date of an end that happens now. A recovery dates from the beginning of its evidence.
func (w *warning) endDate(s *subject, outcome string) wire.Time {
	if outcome != wire.OutcomeRecovered || w.start.hasFailed() {
		return s.wallNow()
	}

	since := min(w.goodSince(s, s.wanted()), s.now())
	return max(s.wall(since), s.record.lastFailure())
}

// end keeps what the next incident needs. Only a recovery confirms the size.
func (w *warning) end(outcome string) {
	if outcome != wire.OutcomeRecovered {
		w.had.instances, w.had.servers = 0, 0
	}
}

// nextWarning returns the warning with which the next incident begins.
func (p *pastIncident) nextWarning(now int64) warning {
	return warning{failedAt: p.endedAt, series: p.warning.series.continued(now - p.endedAt)}
}

// size is how many healthy instances a subject had before its failures.
type size struct {
	instances int   // the highest count at the last sign of life of any failed instance
	heardAt   int64 // the time of that count
	// servers counts the instances with an address, once one has failed. The rules only test it for zero, but the
	// stored record has the number.
	servers int
}

// sizeAt returns the size of the subject when a lease that has failed was last heard from.
func (s *subject) sizeAt(l *Lease, heardAt int64) size {
	z := size{instances: max(s.instancesAt(heardAt), 1), heardAt: heardAt}
	if l.isServer() {
		z.servers = max(s.serversAt(heardAt), 1)
	}
	return z
}

func (z *size) isKnown() bool { return z.instances > 0 }

func (z *size) hasServers() bool { return z.servers > 0 }

// raise adds the size at another failure.
func (z *size) raise(other size) {
	if other.instances > z.instances {
		z.instances, z.heardAt = other.instances, other.heardAt
	}
	z.servers = max(z.servers, other.servers)
}

// hadOneInstance reports whether the subject had no more than one instance at a time.
func (w *warning) hadOneInstance() bool { return w.had.instances <= 1 }

// hasLostServer reports whether a server has failed.
func (w *warning) hasLostServer() bool { return w.had.hasServers() }

// deploys remembers the latest sign of a deploy or of scaling.
type deploys struct{ latestAt int64 }

// follow notes a clean stop, or an arrival that does not restore a known size. Call it after the counts have changed.
func (d *deploys) follow(s *subject, t *transition) {
	if !t.breaksSteadiness() && (isCleanStop(s, t) || isAddition(s, t)) {
		d.latestAt = s.now()
	}
}

// isCleanStop reports whether an instance was stopped. The end of a container's work is no stop.
func isCleanStop(s *subject, t *transition) bool {
	if t.after.State != Absent || t.change.Details.Exit.IsEndOfWork() {
		return false
	}
	return t.before.State != Critical && !s.listsCritical(t.change.ID)
}

// isAddition reports whether an instance has arrived that repairs nothing.
func isAddition(s *subject, t *transition) bool {
	passesAgain := s.checks.wasHealthy(t.change.ID) && t.change.End == NotEnded
	if !t.arrives() || passesAgain {
		return false
	}

	// An arrival repairs only up to the former size, and only if that size is no guess.
	if r := s.record; r != nil && r.since <= s.wallNow() {
		return s.instances() > r.warning.had.instances || r.warning.unsureAt != 0
	}

	// A replay passes through the time of incidents that have already ended.
	isAfterPreviousIncident := s.now() > s.previous.endedAt
	return isAfterPreviousIncident || s.previous.warning.unsureAt != 0
}

// doubtSize marks the former size as a guess if a deploy came shortly before it was counted, or since.
func (w *warning) doubtSize(s *subject) {
	if !s.policy().keepsSize || w.hadOneInstance() || w.unsureAt != 0 {
		return
	}

	countedAt := cmp.Or(w.had.heardAt, w.failedAt)
	if s.deploys.latestAt > max(0, countedAt-deployWindowMS) {
		w.unsureAt = s.deploys.latestAt
	}
}

// lacksOnlyAGuess reports whether nothing is wrong with a subject, except that it is below a size that was a guess.
func (w *warning) lacksOnlyAGuess(s *subject) bool {
	if w.unsureAt == 0 || s.minimum() > 0 {
		return false
	}
	if s.count() <= 0 || s.record.outage.isOpen() {
		return false
	}
	return !s.record.news.isSilenced() && !s.checks.anyFailedInIncident(s)
}

// HasSettled reports whether the warning has ended because its former size was a guess. A deleted expectation gives
// the same outcome, but no doubt about the size.
func (in *Incident) HasSettled() bool {
	return in.Outcome == wire.OutcomeWithdrawn && in.Memo.UnsureAt != 0
}

// keepEssentials clears what may wait for a later step; see mayWait.
func (w *warning) keepEssentials() {
	w.failures = 0
	w.failedAt = 0
	w.ttlMS = 0
	w.had = size{}
	w.unsureAt = 0
	w.series = series{}
}
