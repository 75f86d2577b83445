package state

import (
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
)

// A network check that turns critical gets up to two retries, so that a lost probe does not keep it critical for a
// whole interval. The agent does not know the grace period. So the first retry is quick enough for a short one, and
// the second waits for a target that restarts, but can still time out within the default of 30 s.
const (
	maxRetries     = 2
	retryPause     = time.Second      // the least time between the end of a probe and a retry
	lastRetryAfter = 15 * time.Second // since the check turned critical
)

// tally turns the results of a check's probes into its status, and says when a retry is due.
//
// Retries run only while the check is critical, so they cannot make it critical sooner. They end with the first
// pass, so the passes that SuccessBeforePassing counts are an interval apart. The exception is a single failure:
// if both retries pass, that probe was lost, and the check recovers whatever its threshold.
type tally struct {
	streak   probe.Streak
	previous string // the status of the last result; "" before the first

	retries    int       // that are left
	criticalAt time.Time // when the retries began
	mayBeLost  bool      // one failure has made the check critical, and no retry has failed
}

// add counts a result, and returns the status that the check gets, or "" if it stays as it is.
func (t *tally) add(c catalog.Check, result string) string {
	status := t.streak.Add(c.Probe, result)
	if result == catalog.Critical && c.Status == catalog.Critical && status != "" {
		status = catalog.Critical // FailuresBeforeWarning must not turn a failure into a recovery
	}

	// A new check is critical from the start, so its first result counts as a turn.
	turnsCritical := status == catalog.Critical && (c.Status != catalog.Critical || t.previous == "")
	switch {
	case turnsCritical && !isCommand(c.Probe):
		t.retries = maxRetries
		t.criticalAt = time.Now()
		t.mayBeLost = t.previous != catalog.Critical
	case t.retries > 0:
		status = t.addRetry(c.Probe, result, status)
	}

	t.previous = result
	return status
}

// addRetry counts the result of a retry, for which the thresholds give status. It returns the status that applies.
func (t *tally) addRetry(p *catalog.Probe, result, status string) string {
	t.retries--

	switch {
	case result == catalog.Critical:
		t.mayBeLost = false
	case status != "" || !t.mayBeLost:
		t.retries = 0
	case t.retries == 0:
		t.streak = probe.Streak{} // its first result counts at once
		return t.streak.Add(p, result)
	}
	return status
}

// nextRetry returns the pause before the next retry, or false if the check is back at its interval.
func (t *tally) nextRetry() (time.Duration, bool) {
	switch {
	case t.retries == 0:
		return 0, false
	case t.retries == maxRetries || t.mayBeLost:
		return retryPause, true
	}
	return max(lastRetryAfter-time.Since(t.criticalAt), retryPause), true
}
