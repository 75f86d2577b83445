package job

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// allowRetry notes when the grace of a run ends, if its report or the declaration asks to await a retry. The grace
// begins when the run was due, or earlier if it began earlier. Without a grace, a retry must succeed within the TTL.
func (j *Job) allowRetry(r *Report, attempt *run, began wire.Time) {
	if attempt.GraceEnd != 0 || !r.AwaitRetry && !j.declaration.AwaitRetry {
		return
	}
	if attempt.GraceEnd = j.Due; j.grace() > 0 {
		attempt.GraceEnd = min(j.Due, began) + j.grace()
	}
	attempt.GraceEnd = cmp.Or(j.RetryUntil, attempt.GraceEnd) // later attempts share the grace of the first
}

// awaitsRetry reports whether a failed attempt is tolerated for now.
func (j *Job) awaitsRetry(attempt *run) bool {
	if j.RetryUntil = cmp.Or(j.RetryUntil, attempt.GraceEnd); j.RetryUntil <= j.now || attempt.GraceEnd == 0 {
		j.RetryUntil = 0
	}
	return j.RetryUntil != 0
}

// failedAttempt returns the last attempt if the job awaits its retry, or nil. A retry in progress may finish first.
func (j *Job) failedAttempt() *run {
	if j.RetryUntil == 0 || j.oldestRunning() != nil {
		return nil
	}
	return j.newest(func(r *run) bool { return r.Result == wire.RunFailed || r.Result == wire.RunHung })
}
