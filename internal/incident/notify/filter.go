package notify

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// Filter chooses incidents. Every list that is not empty must have a match.
type Filter struct {
	Namespaces, Services, Kinds []string // of the incident
	Machines, Tags, Causes      []string // of one of its listed failures, or of its subject
}

func allows(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }

// AllowsNodes reports whether the receiver hears of the cluster's own voters.
func (f *Filter) AllowsNodes() bool {
	return f.apply(&incident.Incident{NS: wire.DefaultNS, Subject: wire.Subject{Kind: wire.SubjectNode}, Cause: wire.IncidentMissing, Reported: 1}) != nil
}

// apply returns the incident with the failures that match, or nil if the receiver is not to hear of it.
func (f *Filter) apply(in *incident.Incident) *incident.Incident {
	switch {
	case in.Hidden || in.Reported == 0 || !allows(f.Namespaces, in.NS):
		return nil
	case in.Cause == wire.IncidentOverflow: // it may stand for anything
		return in
	case !allows(f.Services, in.Service) || !allows(f.Kinds, in.Subject.Kind):
		return nil
	case f.matches(in, &wire.Failure{Cause: in.Cause}) && (len(f.Causes) == 0 || in.Cause == wire.IncidentMissing):
		return in
	}
	narrow := *in
	narrow.Failures, narrow.Worsened = nil, 0
	for _, failure := range in.Failures {
		if failure.Reported != 0 && (f.matches(in, &failure.Failure) || f.matchesEarlier(in, failure)) {
			narrow.Failures, narrow.Worsened = append(narrow.Failures, failure), max(narrow.Worsened, failure.Reported)
		}
	}
	switch len(narrow.Failures) {
	case 0:
		return nil
	case len(in.Failures):
		return in
	}
	narrow.Unlisted = 0
	return &narrow
}

// matchesEarlier keeps a failure whose cause has changed, so that its alert does not end.
func (f *Filter) matchesEarlier(in *incident.Incident, failure incident.Failure) bool {
	died, critical := failure.Failure, failure.Failure
	died.Cause, critical.Cause = wire.IncidentDied, wire.IncidentCritical
	return failure.Died && f.matches(in, &died) || failure.WasCritical && f.matches(in, &critical)
}

func (f *Filter) matches(in *incident.Incident, failure *wire.Failure) bool {
	machine := failure.Machine
	if in.Subject.Kind == wire.SubjectMachine {
		machine = in.Subject.Name
	}
	return allows(f.Causes, failure.Cause) &&
		(len(f.Machines) == 0 || slices.ContainsFunc(f.Machines, func(name string) bool { return strings.EqualFold(name, machine) })) &&
		(len(f.Tags) == 0 || slices.ContainsFunc(failure.Tags, func(tag string) bool { return slices.Contains(f.Tags, tag) }))
}

// choose returns the open incidents that match, and those that have ended after a step. One that was
// only just dismissed has no stamp yet, and counts as open.
func (f *Filter) choose(input Input, after incident.Step) (chosen []*incident.Incident) {
	for _, list := range [][]*incident.Incident{input.Open, input.Ended} {
		for _, in := range list {
			if in.Ended != 0 && in.Ended <= after {
				break
			}
			if in = f.apply(in); in != nil {
				chosen = append(chosen, in)
			}
		}
	}
	return chosen
}
