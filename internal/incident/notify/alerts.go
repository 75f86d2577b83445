package notify

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// returnGrace is how long the alert of a machine that is back still stands for its dead services.
// They register after the agent, and then have to pass their checks.
const returnGrace = time.Minute

// identity has the labels by which Alertmanager tells alerts apart.
type identity struct {
	kind Kind
	place
	warning bool
}

// alert is what Alertmanager hears of a failure, a subject or a notice.
type alert struct {
	identity
	text, outcome string
	output        string // the last lines of a job, or explainShortage
	about         wire.ThingRef
	page          string // see pageOf

	raised, ended incident.Step
	over          bool // also without a stamp
	unheard       bool // it must fire even if it is over
	silenced      bool

	parent         string // see parentOf
	diedAt, overAt wire.Time
	children       []string
}

// wantedAlerts returns the alerts of the notices and of some incidents.
func (s *Sender) wantedAlerts(incidents []*incident.Incident, next *board, now time.Time) map[identity]*alert {
	wanted := map[identity]*alert{}
	add := func(a *alert) { // an id can be in an ended incident and in an open one
		if other := wanted[a.identity]; other == nil || other.over && (!a.over || a.ended > other.ended) {
			wanted[a.identity] = a
		}
	}
	for _, n := range s.state.Notices {
		add(&alert{identity: identity{kind: n.Kind, place: place{ns: s.NS, id: n.ID}}, text: n.Text, outcome: n.Outcome, over: n.Over, unheard: !n.Told})
	}
	for _, in := range incidents {
		alerts := s.failureAlerts(in)
		warning := in.Severity() == wire.SeverityWarning && (!s.Uniform || in.IsOnlyWarning())
		if !warning || len(alerts) == 0 {
			alerts = append(alerts, s.subjectAlerts(in, len(alerts) == 0, next, now)...)
		}
		for _, a := range alerts {
			// With the user's own severity, Alertmanager cannot tell the warning of an id from its outage.
			a.warning = warning && s.Labels["severity"] == ""
			a.about = in.Thing()
			if !a.over || a.ended > s.state.Settled {
				add(a)
			}
		}
	}
	s.foldAlerts(wanted, next, now)
	return wanted
}

// isStop reports whether an incident lists a server that was stopped cleanly. It has not died, so it has no alert of its own.
func isStop(f incident.Failure) bool { return f.Cause == wire.IncidentMissing }

func hasFailed(f incident.Failure) bool { return !isStop(f) }

// failureAlerts returns the alerts of the reported failures. While the incident is open, the last one
// to return keeps firing. The outage of a service or a lock is one alert, whoever has failed.
func (s *Sender) failureAlerts(in *incident.Incident) (alerts []*alert) {
	if in.IsOverflow() || in.IsOutage && in.HasMembers() {
		return nil
	}
	failures := slices.DeleteFunc(slices.Clone(in.Failures), isStop)

	var last *incident.Failure
	for i := range failures {
		f := &failures[i]
		if f.Reported != 0 && (last == nil || last.Returned != 0 && (f.Returned == 0 || f.Returned > last.Returned)) {
			last = f
		}
	}
	if last == nil && len(failures) > 0 && in.Cause != wire.IncidentMissing { // it has failed again, without a stamp
		last = &failures[len(failures)-1]
	}
	for i := range failures {
		f := &failures[i]
		if f.Reported == 0 && f != last {
			continue
		}
		a := alert{text: describeFailure(in, f), output: f.Output, raised: f.Reported, ended: in.Ended, diedAt: f.At, overAt: in.EndedAt}
		a.place, a.unheard = place{in.NS, f.Service, f.ID}, s.state.isBad(f.Reported, false)
		if advice := in.Advice(); advice != "" && !in.HasMembers() {
			a.text += "; " + advice
		}
		if a.page = pageOf(in); in.Subject.Kind == wire.SubjectService {
			a.page = page(pagePrefixes[wire.SubjectInstance], f.ID)
		}
		switch {
		case f.Returned != 0 && f != last:
			a.ended, a.outcome = f.Returned, describeReturn(in, f)
		case f.BackAt != 0 && in.Ended == 0:
			a.text = describeReturn(in, f) + ", but " + describeSubject(in)
		case f.BackAt != 0 && in.Outcome == wire.OutcomeRecovered:
			a.outcome = describeReturn(in, f)
		case in.Ended != 0:
			a.outcome = describeEnd(in)
		}
		a.over = a.ended != 0
		if died := a; f.Died || f.Cause != wire.IncidentCritical {
			died.kind, died.parent = kindDied, parentOf(f)
			alerts = append(alerts, &died)
		}
		if critical := a; f.WasCritical {
			if critical.kind = kindCritical; f.Cause != wire.IncidentCritical && f.BackAt == 0 {
				critical.text = f.Who() + " was unhealthy, and then " + a.text
			}
			alerts = append(alerts, &critical)
		}
	}
	return alerts
}

// subjectAlerts returns the alerts about the subject as a whole. If the incident has no other, there is one.
func (s *Sender) subjectAlerts(in *incident.Incident, alone bool, next *board, now time.Time) (alerts []*alert) {
	a := alert{text: describeSubject(in), raised: in.Reported, ended: in.Ended, over: in.Ended != 0, page: pageOf(in)}
	if in.HasMembers() {
		a.output = explainShortage(in)
	}
	if a.place = placeOf(in); a.over {
		a.outcome = describeEnd(in)
	}
	service := in.Subject.Kind == wire.SubjectService
	switch {
	case in.IsOverflow():
		a.kind = kindOverflow
	case in.Finding.Source != "":
		a.kind = Kind(in.Finding.Source)
	case in.Subject.Kind == wire.SubjectNode:
		a.kind = kindVoter
	case service:
		a.kind = kindBelow
	default:
		a.kind = kindMissing
	}
	short, due := service && in.IsBelowMinimum(), in.Since.Time().Add(s.Grace)
	switch {
	case alone || in.Cause == wire.IncidentMissing:
		a.unheard = s.state.isBad(in.Reported, false)
	case a.over && service && s.isFiring(a.identity): // for its outcome
	case a.over || !short:
		return nil
	case now.Before(due):
		next.wake(due)
		return nil
	default:
		a.silenced = in.Silenced
	}

	hasLostAll := in.Healthy == 0 && in.Wanted > 1
	if short && hasLostAll && !a.over {
		empty := a
		empty.kind, empty.silenced = kindEmpty, in.Silenced
		alerts = append(alerts, &empty)
	}
	return append(alerts, &a)
}

func (s *Sender) isFiring(id identity) bool {
	e, ok := s.board.alerts[id]
	return ok && e.endedAt.IsZero()
}

// foldAlerts lets the alert of a machine stand for the deaths of its services. One that stays dead after
// the machine has returned gets an alert of its own, and keeps it if the machine dies again.
func (s *Sender) foldAlerts(wanted map[identity]*alert, next *board, now time.Time) {
	parents := map[identity]*alert{}
	for _, a := range wanted {
		if a.kind == kindDied && a.parent == "" {
			parents[identity{place: place{ns: a.ns, id: a.id}, warning: a.warning}] = a
		}
	}
	for id, a := range wanted {
		parent := parents[identity{place: place{ns: a.ns, id: a.parent}, warning: a.warning}]
		if parent == nil || parent.diedAt > a.diedAt || s.isFiring(id) {
			continue
		}
		if parent.ended != 0 && !a.over {
			until := parent.overAt.Time().Add(returnGrace)
			if !now.Before(until) {
				continue
			}
			if next.hold(parent, until); parent.over {
				parent.over, parent.text = false, cmp.Or(parent.outcome, parent.text)+", but not all that died with it"
			}
		}
		parent.children = append(parent.children, a.id)
		delete(wanted, id)
	}
}
