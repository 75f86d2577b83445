package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// Advice names the commands that help with an open incident now. It is "" for most.
func (in *Incident) Advice() string {
	if in.IsOpen() && in.IsAboutRuns() {
		return in.Failures[0].Advice
	}
	return cmp.Or(in.adviseOnStop(), in.adviseOnMinimum(), in.describeUnwatched())
}

// IsAboutRuns reports whether the subject is a job that has had a bad run. Such an incident lists one failure.
func (in *Incident) IsAboutRuns() bool {
	return in.Subject.Kind == wire.SubjectJob && len(in.Failures) > 0
}

// Advise replaces the advice of an incident for which IsAboutRuns holds. That is no news.
func (e *Engine) Advise(in *Incident, advice string) {
	s := e.subjects[in.key()]
	if s == nil || s.record == nil {
		return
	}

	if f, listed := s.record.failures.find(in.Failures[0].ID); listed && f.Advice != advice {
		f.Advice = advice
		s.record.failures.replace(f)
		s.touch()
	}
}
