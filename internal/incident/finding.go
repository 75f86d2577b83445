package incident

import (
	"reflect"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// Finding is a condition that its source states, and that no count of leases shows.
type Finding struct {
	Source  string `json:"source"`            // see wire.Incident.Source
	Text    string `json:"text"`              // what is wrong, after the name of the subject
	Warning bool   `json:"warning,omitempty"` // or else it is critical
	Partial bool   `json:"partial,omitempty"` // the receiver reaches some of its recipients
	End     string `json:"end,omitempty"`     // how it has ended, if its source knows; see EndFinding
	Topic   string `json:"topic,omitempty"`   // unlike a change of Text, a change of it is news
	Checks  string `json:"checks,omitempty"`  // only with wire.SourceCheck; see CheckFinding
	Mail    *Mail  `json:"mail,omitempty"`    // only with wire.SourceMail
}

// Found is a finding with its subject. Member is for silences and filters.
type Found struct {
	Finding
	NS      string
	Subject wire.Subject
	Member  Member
	// Addressed says that the subject is a job with an address; see Incident.IsPingedInstance.
	Addressed bool
}

// SetFindings replaces all findings of a source. Call it after Start. Each finding is a subject of its own, which
// is expected, and missing for as long as the finding stands.
func (e *Engine) SetFindings(source string, list []Found) {
	before := e.findings[source]
	delete(e.findings, source)

	for _, f := range list {
		s := e.subject(key{f.NS, source, f.Subject.Name})
		e.noteFinding(s)
		if reflect.DeepEqual(s.finding, &f) && s.count() == 0 {
			continue
		}

		s.setFinding(&f)
		s.lackOnly(f.Member) // the tags may have changed
		s.touch()
	}

	var ended []*subject
	for k := range before {
		if s := e.subjects[k]; s != nil && s.finding != nil && !e.findings[source][k] {
			ended = append(ended, s)
		}
	}
	slices.SortFunc(ended, compareSubjects)

	for _, s := range ended {
		s.setHealthy(true)
		s.touch()
	}
}

// noteFinding notes that the finding of a subject stands, until the next SetFindings of its source.
func (e *Engine) noteFinding(s *subject) {
	if e.findings[s.kind] == nil {
		e.findings[s.kind] = map[key]bool{}
	}
	e.findings[s.kind][s.key] = true
}

// EndFinding says how a finding has ended. Call it with the SetFindings that leaves the finding out.
func (e *Engine) EndFinding(source, ns, name, how string) {
	if s := e.subjects[key{ns, source, name}]; s != nil && s.finding != nil && s.finding.End == "" {
		s.finding.End = how
		s.touch()
	}
}

func (s *subject) setFinding(f *Found) {
	s.finding = f
	s.expectFinding()
	s.setHealthy(false)
}

// showFinding copies the finding of the subject to its record.
func (s *subject) showFinding() {
	r, f := s.record, s.finding
	if r == nil || f == nil {
		return
	}

	r.addressed = f.Addressed
	if r.finding == f.Finding {
		return
	}

	turnsCritical := r.finding.Warning && !f.Warning
	if turnsCritical { // that is a new low
		r.outage.setFloor(1)
		r.news.noteFall()
	}

	turnsWarning := !r.finding.Warning && f.Warning
	if turnsWarning && r.outage.hasPaged() { // those who were paged must hear of the end
		s.end(wire.OutcomeRecovered)
		return
	}

	hasNewTopic := r.finding.Topic != "" && f.Topic != r.finding.Topic
	if hasNewTopic || f.Mail.hasNewsSince(r.finding.Mail) || f.hasNewChecks(&r.finding) {
		r.news.noteRestated()
	}

	r.cause = wire.IncidentCritical
	r.subject = f.Subject
	r.service = f.Member.Service
	r.finding = f.Finding
}
