package incident

import (
	"cmp"
	"maps"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// maxReprieveMS is how soon after a silence a job's next run must be due for the page to wait for it.
	maxReprieveMS = 60 * 60_000
	// reprieveLagMS lets the report of that run come first, so that the page quotes it.
	reprieveLagMS = 5000

	// A miss is noticed only after the job's grace, so the engine remembers ended silences for endedSilenceMS.
	// maxEndedSilences limits their keys, of which a machine's silence has up to six.
	endedSilenceMS   = 24 * 60 * 60_000
	maxEndedSilences = 50_000
)

// reprieve is the wait for the next run of a job that has missed a run during a silence. For an hourly job with
// a grace of 5 minutes:
//
//	02:05  the miss of 02:00 is silenced
//	02:30  the silence ends, and the miss is reported as a warning
//	03:00  a success ends the incident, and a failure pages
//	03:05  another miss pages
type reprieve struct {
	// Granted makes the outage count as none. It stays set if the outage ends without a page.
	Granted bool      `json:"granted,omitempty"`
	Since   wire.Time `json:"since,omitempty"` // the end of the silence; 0 during another
}

// withholdsPage reports whether the outage of a subject is not to be reported now. silent says that a silence covers it.
func (e *Engine) withholdsPage(s *subject, silent bool) bool {
	in, now := s.incident, e.wall(e.now)
	o := &in.Outage
	if silent {
		o.Reprieve.Since = 0
		return true
	}

	since := o.Reprieve.Since
	o.Reprieve = reprieve{}
	if o.Reported != 0 || !in.isLateJob() || e.cfg.NextRun == nil {
		return false
	}
	if since = cmp.Or(since, e.endOfSilencedMiss(in)); since == 0 {
		return false
	}

	due, deadline := e.cfg.NextRun(in.NS, in.Subject.Name, since)
	left := int64(deadline-now) + reprieveLagMS
	if due == 0 || due-since > maxReprieveMS || left <= 0 {
		return false
	}
	o.Reprieve = reprieve{Granted: true, Since: since}
	e.wake(s, e.now+left)
	return true
}

// endOfSilencedMiss returns the end of the silence that has covered the miss of a late job, or during which the
// missed run was due. It returns 0 if there was none.
func (e *Engine) endOfSilencedMiss(in *Incident) wire.Time {
	f := &in.Failures[0]
	if in.Outage.Silenced && f.Overdue {
		return e.wall(e.now)
	}

	var end wire.Time
	for _, ss := range [...]silences{e.silences, e.endedSilences} {
		end = max(end, ss.ofSubject(in), ss.ofMember(in.NS, f.member()))
	}
	if f.Due == 0 || end <= f.Due {
		return 0
	}
	return end
}

// rememberEnded notes the ends of the silences that are gone from e.silences, or were cut short. It forgets old ones.
func (e *Engine) rememberEnded(before silences) {
	now := e.wall(e.now)
	maps.DeleteFunc(e.endedSilences, func(_ key, end wire.Time) bool { return now-end > endedSilenceMS })

	for k, until := range before {
		if e.silences[k] >= until || len(e.endedSilences) >= maxEndedSilences {
			continue
		}
		if e.endedSilences == nil {
			e.endedSilences = silences{}
		}
		e.endedSilences[k] = min(until, now)
	}
}

// isLateJob reports whether the subject is a job whose latest failure is a missed run.
func (in *Incident) isLateJob() bool {
	if in.Subject.Kind != wire.SubjectJob || in.Finding.Source != "" || len(in.Failures) != 1 {
		return false
	}
	f := &in.Failures[0]
	return f.Result == wire.RunMissed || f.Result == "" && f.Expired
}
