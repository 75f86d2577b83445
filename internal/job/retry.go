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
}

// awaitsRetry reports whether a failed attempt is tolerated for now. Later attempts share the grace of the first.
func (j *Job) awaitsRetry(attempt *run) bool {
	if j.RetryUntil = cmp.Or(j.RetryUntil, attempt.GraceEnd); j.RetryUntil <= j.now || attempt.GraceEnd == 0 {
		j.RetryUntil = 0
	}
	return j.RetryUntil != 0
}

// giveUpRetry reports the last failed attempt when the grace has ended. A retry in progress may finish first.
func (j *Job) giveUpRetry(hasPassed func(clusterMS int64) bool) {
	last := j.newest(func(r *run) bool { return r.GraceEnd != 0 && (r.Result == wire.RunFailed || r.Result == wire.RunHung) })
	if j.RetryUntil != 0 && last != nil && j.oldestRunning() == nil && hasPassed(j.clusterMS+int64(j.RetryUntil-j.now)) {
		j.raise(last)
	}
}
