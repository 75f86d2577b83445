package incident

import "hash/maphash"

// Rule 2: a service needs its declared minimum, or else one instance after a failure or a stop; see stop.go. It is
// steady when it has had that many for steadyMS. In hindsight, a failed instance counts as unhealthy for the steadyMS
// before its failure.
// A service is also steady after quietMS in which nothing failed and each shortage was brief.

const (
	// maxSteadyMS is how long a subject must have had its instances to be steady, unless its grace is shorter. A longer
	// grace does not raise it, or else that grace would page more.
	maxSteadyMS = 30_000

	// quietMS is how long without a failure makes a subject steady, even if its instances keep restarting cleanly.
	quietMS = 10 * 60_000
)

// steadiness knows whether a subject has been steady since its last failures.
type steadiness struct {
	streak   streak
	loopedAt int64            // when a failure last showed a crash loop
	arrivals map[uint64]int64 // by the hash of an id: since when it is healthy
}

// steadyState is the state of a steadiness. Only the next failure finds out whether the subject has been steady
// meanwhile, because that failure can erase the evidence.
//
//	noFailures --failure--> unproven --failure that makes a crash loop--> justLooped --time passes--> unproven
//	unproven --failure after a steady moment--> unproven, with a new streak
//	unproven --batch work completes--> noFailures
type steadyState uint8

const (
	noFailures steadyState = iota
	unproven               // it has failed, and may or may not have been steady since
	justLooped             // a failure at this very moment has shown a crash loop
)

func (st *steadiness) state(s *subject) steadyState {
	switch {
	case st.streak.isEmpty():
		return noFailures
	case st.loopedAt == s.now() && !s.policy().intermittent:
		return justLooped
	}
	return unproven
}

// required returns the count below which the subject is short, and heads for an outage. The warning may want more.
func (s *subject) required() int {
	if s.minimum() > 0 {
		return s.minimum()
	}

	r := s.record
	switch {
	case r == nil || r.warning.isFinishing():
		return 0
	case s.policy().watched:
		return s.requiredWatchers()
	case s.requiresServer():
		return 1
	case !r.warning.hasFailures():
		return 0
	}

	p := s.policy()
	isToleratedRun := r.hidden && p.judgedByRuns
	if p.needsDeclaration || isToleratedRun {
		return 0
	}
	return 1
}

// steadyCount returns how many instances of its own the subject needs to be steady.
func (s *subject) steadyCount() int { return max(s.minimum(), 1) - s.countedOthers() }

// steadyMS returns how long the subject must have had them.
func (s *subject) steadyMS() int64 { return min(s.graceMS(), maxSteadyMS) }

// idSeed hashes the ids of arrivals, so that a burst of registrations costs little memory.
var idSeed = maphash.MakeSeed()

// follow applies a transition to the counts of the subject. If that is a failure, it returns its time.
func (st *steadiness) follow(s *subject, t *transition) (failedAt int64) {
	hash := maphash.String(idSeed, t.change.ID)

	var healthyUntil int64
	if t.breaksSteadiness() {
		failedAt = timeOfFailure(s, t)
		st.forgetFailuresIfSteady(s, &t.before, failedAt)

		// The hindsight keeps replicas that crash in turn from adding up to a steady one. It reaches no further back
		// than the instance's arrival.
		healthyUntil = min(failedAt-s.steadyMS(), t.heardAt, s.now()-1)
		healthyUntil = max(healthyUntil, st.arrivals[hash]-1)
	}
	s.recount(t, healthyUntil)

	switch {
	case !t.isHealthy():
		delete(st.arrivals, hash)
	case t.arrives(), t.breaksSteadiness():
		if st.arrivals == nil {
			st.arrivals = map[uint64]int64{}
		}
		st.arrivals[hash] = s.now()
	}
	return failedAt
}

// timeOfFailure returns when the cluster learned of a failure, unless an expiry shows that the subject has been down.
// The leases that began since then may be dead too, and prove nothing.
func timeOfFailure(s *subject, t *transition) int64 {
	// Some workers register once, and let the lease run out.
	meantToLast := t.change.Details.Renewed || t.change.Before.isServer()
	if meantToLast && s.instancesAt(t.heardAt) <= s.steadyCount() {
		return t.heardAt
	}
	return s.now()
}

// forgetFailuresIfSteady ends the streak if the subject has been steady between it and the failure of a lease.
func (st *steadiness) forgetFailuresIfSteady(s *subject, l *Lease, failedAt int64) {
	if st.wasSteadyBefore(s, l, failedAt) {
		st.forgetFailures()
	}
}

func (st *steadiness) wasSteadyBefore(s *subject, l *Lease, failedAt int64) bool {
	from := st.streak.last
	if failedAt >= from+quietMS {
		return true
	}

	needed := s.steadyCount()
	if !s.keptInstances(needed, s.steadyMS(), from, failedAt) {
		return false
	}
	if needed > 0 && s.needsServerAfter(l) {
		return s.keptServer(s.steadyMS(), from, failedAt)
	}
	return true
}

func (st *steadiness) forgetFailures() {
	st.streak = streak{}
	st.loopedAt = 0
}

// addFailure adds a failure to the streak.
func (st *steadiness) addFailure(s *subject, failedAt int64) {
	further := st.streak.extend(failedAt, s.now())
	if further && s.isCrashLoop(st.streak) {
		st.loopedAt = s.now()
	}
}

// failingSince returns the time of the streak's first failure.
func (st *steadiness) failingSince() int64 { return st.streak.first }

// lagMS returns how long the latest failure took to be noticed.
func (st *steadiness) lagMS() int64 { return st.streak.lagMS }

// steadyAt returns when a subject that has its required instances will have kept them for holdMS, or else will have
// been quiet for long enough. troubleAt is the latest failure of its incident, or the end of a later lasting shortage.
func (st *steadiness) steadyAt(s *subject, holdMS, troubleAt int64) int64 {
	held := s.reachedAt(s.required()) + holdMS
	quiet := max(troubleAt, st.streak.last) + quietMS
	return min(held, quiet)
}

// isLastingShortage reports whether a shortage that ends now interrupts the quiet. since is its beginning, or 0 for none.
func (s *subject) isLastingShortage(since int64) bool {
	return since != 0 && since+s.steadyMS() <= s.now()
}

// wasSteadyDuringGrace reports whether the subject was steady at some moment of the grace period before a failure,
// if some of its instances are excused.
func (s *subject) wasSteadyDuringGrace(failedAt int64, excused int) bool {
	from := failedAt - s.graceMS() - s.steadyMS() // the failure has erased steadyMS of the history
	return s.keptInstances(s.steadyCount()-excused, s.steadyMS(), from, failedAt)
}

// forgetOldArrivals frees the arrivals once the hindsight cannot reach any of them. It returns its next time.
func (st *steadiness) forgetOldArrivals(s *subject) (next int64) {
	if at := s.countChangedAt() + maxSteadyMS; st.arrivals != nil && s.isBefore(at) {
		return at
	}

	st.arrivals = nil
	return never
}
