package incidents

import (
	"cmp"
	"context"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// findMatches names what a silence matches among all that the cluster knows, so that a typo shows. With hints, the
// note says which jobs and commands a machine includes. Without a match, it may say why there cannot be one.
func findMatches(ctx context.Context, r *command.Client, s *wire.Silence, hints bool) (found []string, note string, _ error) {
	known, declared, err := findSubjects(ctx, r, s)
	if err != nil {
		return nil, "", err
	}
	open, err := fetchIncidents(ctx, r, url.Values{}, 0, io.Discard)
	if err != nil {
		return nil, "", err
	}

	isMachine := false
	add := func(kind, name string) {
		if text := kind + " " + name; !slices.Contains(found, text) {
			found, isMachine = append(found, text), isMachine || kind == thing.Machine
		}
	}

	things, err := r.ListThings(ctx, url.Values{"name": {s.Name}, "consistency": {"leader"}})
	for i := range things {
		if t := &things[i]; coversThing(s, t, open.Incidents) {
			add(t.Kind, t.Name)
		}
	}

	// The search adds tags, nodes and other forms of a machine's name. If a proxy hides the things, it is all there is.
	for _, subject := range slices.Concat(known, declared) {
		switch {
		case !coversSubject(s, subject), slices.ContainsFunc(things, func(t wire.Thing) bool { return standsFor(subject, &t) }):
		case subject.Kind == wire.SubjectService && err == nil && !slices.Contains(declared, subject):
			add("the jobs, devices or agents with the service", subject.Name)
		default:
			add(subject.Kind, subject.Name)
		}
	}

	if isMachine && hints || len(found) == 0 {
		on, err := findOnHost(ctx, r, s, open.Incidents)
		if len(found) == 0 && on.host != "" {
			found, isMachine = append(found, wire.SubjectMachine+" "+on.host), true
		}
		if len(found) == 0 && err != nil {
			return nil, "", err
		}
		if isMachine && hints && err == nil {
			note = on.describe()
		}
	}

	found = append(found, describeSilenced(s, open.Incidents)...)
	if len(found) == 0 {
		note = neverInTrouble(things)
	}
	return found, note, nil
}

// describeSilenced counts the open incidents that a silence silences, and apart from them those with other failures too.
func describeSilenced(s *wire.Silence, open []wire.Incident) (counts []string) {
	var silenced []wire.Incident
	partly := 0
	for _, in := range open {
		if all, some := incident.Silences(*s, &in); all {
			silenced = append(silenced, in)
		} else if some {
			partly++
		}
	}

	if len(silenced) > 0 {
		counts = append(counts, countIncidents(silenced, s.Name))
	}
	if partly > 0 {
		counts = append(counts, "only some failures of "+words.Count(partly, "incident"))
	}
	return counts
}

// countIncidents counts the incidents that a silence covers, and names the jobs that it covers through their service.
func countIncidents(covered []wire.Incident, name string) string {
	var jobs []string
	for _, in := range covered {
		if in.Subject.Kind == wire.SubjectJob && in.Service == name && in.Subject.Name != name {
			jobs = append(jobs, jobPrefix+in.Subject.Name)
		}
	}

	text := words.Count(len(covered), "open incident")
	switch len(jobs) {
	case 0:
		return text
	case len(covered):
		return text + " (of " + command.JoinSome(jobs) + ")"
	}
	return text + " (also of " + command.JoinSome(jobs) + ")"
}

func coversSubject(s *wire.Silence, subject wire.Subject) bool {
	in := wire.Incident{NS: s.NS, Subject: subject}
	switch subject.Kind {
	case wire.SubjectService:
		in.Service = subject.Name
	case wire.MatchTag:
		in.Failures = []wire.Failure{{Tags: []string{subject.Name}}}
	}
	return incident.Covers(*s, &in)
}

func coversThing(s *wire.Silence, t *wire.Thing, open []wire.Incident) bool {
	switch t.Kind {
	case thing.Service, thing.Machine, thing.Instance, thing.Job:
		return coversSubject(s, wire.Subject{Kind: t.Kind, Name: t.Name})
	case thing.Device:
		return coversSubject(s, wire.Subject{Kind: wire.SubjectInstance, Name: t.Name})
	case thing.Lock:
		return coversSubject(s, wire.Subject{Kind: t.Kind, Name: cmp.Or(t.ID, t.Name)})
	}

	// The other kinds exist only while they have an incident, or never have one.
	return slices.ContainsFunc(open, func(in wire.Incident) bool { return in.ID == t.Incident && incident.Covers(*s, &in) })
}

// standsFor reports whether a result of findSubjects is only another word for a thing.
func standsFor(subject wire.Subject, t *wire.Thing) bool {
	switch t.Kind {
	case thing.Service, thing.Room:
		return subject == wire.Subject{Kind: wire.SubjectService, Name: t.Name}
	case thing.Lock:
		return subject == wire.Subject{Kind: wire.SubjectLock, Name: t.ID}
	case thing.Job, thing.Device, thing.Release, thing.Mail:
		return subject == wire.Subject{Kind: wire.SubjectInstance, Name: t.Name}
	case thing.Person: // also found by the id of a tab
		return subject.Kind == wire.SubjectInstance
	}
	return false
}

// findSubjects returns the subjects and tags that a silence might match, and the subjects of all expectations.
func findSubjects(ctx context.Context, r *command.Client, s *wire.Silence) (known, declared []wire.Subject, _ error) {
	texts := []string{s.Name}
	if !lockname.IsFreeText(s.Name) {
		texts = append(texts, catalog.MachineID(s.Name))
	}
	for _, text := range texts {
		result, err := fetch[wire.Matches](ctx, r, wire.PathSearch, url.Values{"q": {text}}, io.Discard)
		if err != nil {
			return nil, nil, err
		}
		for _, m := range result.Matches {
			switch machine, isMachine := strings.CutPrefix(m.Text, catalog.MachineID("")); {
			case m.Kind != wire.MatchID:
				known = append(known, wire.Subject{Kind: m.Kind, Name: m.Text})
			case isMachine:
				known = append(known, wire.Subject{Kind: wire.SubjectMachine, Name: machine})
			default:
				known = append(known, wire.Subject{Kind: wire.SubjectInstance, Name: m.Text})
			}
		}
	}
	expected, err := fetch[wire.Expectations](ctx, r, wire.PathExpectations, nil, io.Discard)
	if err != nil {
		return nil, nil, err
	}
	for _, x := range expected.Expectations {
		declared = append(declared, x.Subject)
	}
	if s.NS != wire.DefaultNS { // which has the incidents of voters
		return known, declared, nil
	}
	if cluster, err := fetch[wire.Cluster](ctx, r, wire.PathCluster, nil, io.Discard); err == nil { // a proxy may not expose it
		for _, n := range cluster.Nodes {
			known = append(known, wire.Subject{Kind: wire.SubjectNode, Name: n.ID})
		}
	}
	return known, declared, nil
}
