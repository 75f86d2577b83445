package notify

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// Filter chooses incidents. Every list that is not empty must have a match.
type Filter struct {
	Namespaces, Services, Kinds []string // of the incident
	IDs, Machines, Tags, Causes []string // of one of its listed failures, or of its subject

	Critical bool // only outages
}

func allows(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }

func allowsOne(list, values []string) bool {
	return len(list) == 0 || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(list, value) })
}

// AllowsNodes reports whether the receiver hears of the cluster's own voters.
func (f *Filter) AllowsNodes() bool {
	return f.apply(&incident.Incident{NS: wire.DefaultNS, Subject: wire.Subject{Kind: wire.SubjectNode}, Cause: wire.IncidentMissing, Reported: 1}) != nil
}

// apply returns the incident with the failures that match, or nil if the receiver is not to hear of it.
func (f *Filter) apply(in *incident.Incident) *incident.Incident {
	switch {
	case in.Hidden || in.Reported == 0 || !allows(f.Namespaces, in.NS):
		return nil
	case in.IsOverflow(): // it may stand for anything
		return in
	case !allows(f.Services, in.Service) || !allows(f.Kinds, in.Subject.Kind):
		return nil
	case in.Finding.Mail != nil:
		return f.applyToMail(in)
	case f.matches(in, &wire.Failure{ID: incident.LeaseID(in.Subject), Cause: in.Cause}) && f.allowsWhole(in):
		return in
	}
	own := incident.Names{IDs: f.IDs, Machines: f.Machines, Tags: f.Tags}
	if reported, later := in.Spread(own); later != nil && !f.names(in, &reported) {
		in = later
	}
	in = in.WithCauses(f.Causes)

	narrow := *in
	narrow.Failures, narrow.Unlisted, narrow.Reported, narrow.Worsened = nil, 0, 0, 0
	for _, failure := range in.Failures {
		if failure.Reported != 0 && (f.matches(in, &failure.Failure) || f.matchesEarlier(in, failure)) {
			narrow.Failures, narrow.Reported = append(narrow.Failures, failure), in.Reported
			narrow.Worsened = max(narrow.Worsened, failure.Reported)
		}
	}
	switch named := f.names(in, &in.Lacks.Names) && f.allowsWhole(in); {
	case len(narrow.Failures) == len(in.Failures) && (named || len(in.Failures) > 0):
		return in
	case named && len(narrow.Failures) == 0 && in.Unlisted > 0:
		narrow.Reported, narrow.Worsened = in.Reported, in.Worsened
	case named:
		narrow.Reported, narrow.Worsened = cmp.Or(narrow.Reported, in.Outage.Reported), max(narrow.Worsened, in.Outage.Worsened)
	}
	if narrow.Reported == 0 {
		return nil
	}
	return &narrow
}

// missingOutage returns the outage of a service if the filter takes it for the cause missing, or else nil. A service
// with an outage is missing, whatever has happened to its instances.
func (f *Filter) missingOutage(in *incident.Incident) *incident.Incident {
	if in.Subject.Kind != wire.SubjectService || !slices.Contains(f.Causes, wire.IncidentMissing) {
		return nil
	}
	outage := in.OutageView()
	if outage == nil {
		return nil
	}

	anyCause := *f
	anyCause.Causes = nil
	return anyCause.apply(outage)
}

// applyToMail is apply for an incident about mail, whose ids are those of its mailboxes.
func (f *Filter) applyToMail(in *incident.Incident) *incident.Incident {
	names := &in.Lacks.Names
	switch {
	case !f.allowsWhole(in) || !allowsOne(f.Tags, names.Tags) || !f.allowsMachine(in, names.Machines...):
		return nil
	case len(f.IDs) > 0:
		return in.MailboxView(f.IDs)
	}
	return in
}

// allowsWhole reports whether Causes admits the subject as a whole, and not only single failures.
func (f *Filter) allowsWhole(in *incident.Incident) bool {
	return len(f.Causes) == 0 || slices.Contains(f.Causes, in.Cause) && (in.Cause == wire.IncidentMissing || in.IsOutage || in.Finding.Source != "")
}

// names reports whether the filter names instances of the subject.
func (f *Filter) names(in *incident.Incident, n *incident.Names) bool {
	return allowsOne(f.IDs, append([]string{incident.LeaseID(in.Subject)}, n.IDs...)) && allowsOne(f.Tags, n.Tags) && f.allowsMachine(in, n.Machines...)
}

// matchesEarlier keeps a failure whose cause has changed, so that its alert does not end.
func (f *Filter) matchesEarlier(in *incident.Incident, failure incident.Failure) bool {
	died, critical := failure.Failure, failure.Failure
	died.Cause, critical.Cause = wire.IncidentDied, wire.IncidentCritical
	return failure.Died && f.matches(in, &died) || failure.WasCritical && f.matches(in, &critical)
}

func (f *Filter) matches(in *incident.Incident, failure *wire.Failure) bool {
	return allows(f.Causes, failure.Cause) && allows(f.IDs, failure.ID) && allowsOne(f.Tags, failure.Tags) && f.allowsMachine(in, failure.Machine)
}

func (f *Filter) allowsMachine(in *incident.Incident, machines ...string) bool {
	if in.Subject.Kind == wire.SubjectMachine {
		machines = []string{in.Subject.Name}
	}
	return len(f.Machines) == 0 || slices.ContainsFunc(f.Machines, func(name string) bool {
		return slices.ContainsFunc(machines, func(machine string) bool { return strings.EqualFold(name, machine) })
	})
}
