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

// withholdsPage reports whether an outage of the subject is not to be reported now. silent says that a silence covers it.
func (s *subject) withholdsPage(o *Outage, silent bool) bool {
	if silent {
		o.Reprieve.Since = 0
		return true
	}

	o.Reprieve = s.reprieveOf(o)
	return o.Reprieve.Granted
}

// reprieveOf returns the reprieve of an outage that no silence covers, or zero.
func (s *subject) reprieveOf(o *Outage) reprieve {
	nextRun := s.engine.cfg.NextRun
	if o.Reported != 0 || !s.isLateJob() || nextRun == nil {
		return reprieve{}
	}

	since := cmp.Or(o.Reprieve.Since, s.endOfSilencedMiss(o))
	if since == 0 {
		return reprieve{}
	}

	due, deadline := nextRun(s.ns, s.name, since)
	if due == 0 || due-since > maxReprieveMS {
		return reprieve{}
	}
	if !s.isBefore(s.engine.clockAt(deadline) + reprieveLagMS) {
		return reprieve{}
	}
	return reprieve{Granted: true, Since: since}
}

// nextReprieveTime returns when the reprieve of an outage runs out.
func (s *subject) nextReprieveTime(o *Outage) int64 {
	nextRun := s.engine.cfg.NextRun
	if !o.IsOpen() || o.Reprieve.Since == 0 || nextRun == nil {
		return never
	}

	_, deadline := nextRun(s.ns, s.name, o.Reprieve.Since)
	return s.ifAhead(s.engine.clockAt(deadline) + reprieveLagMS)
}

// endOfSilencedMiss returns the end of the silence that has covered the miss of a late job, or during which the
// missed run was due. It returns 0 if there was none.
func (s *subject) endOfSilencedMiss(o *Outage) wire.Time {
	miss := &s.record.failures.all()[0]
	if o.Silenced && miss.Overdue {
		return s.wallNow()
	}

	var end wire.Time
	for _, ss := range [...]silences{s.engine.silences, s.engine.endedSilences} {
		end = max(end, ss.ofSubject(&s.record.identity), ss.ofMember(s.ns, miss.member()))
	}
	if miss.Due == 0 || end <= miss.Due {
		return 0
	}
	return end
}

// rememberEnded notes the ends of the silences that are gone from e.silences, or were cut short. It forgets old ones.
func (e *Engine) rememberEnded(before silences) {
	now := e.wallNow()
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
func (s *subject) isLateJob() bool {
	failures := s.record.failures.all()
	return s.policy().judgedByRuns && len(failures) == 1 && failures[0].JobState() == wire.JobLate
}
