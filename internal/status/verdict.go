package status

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
)

// Cluster is what a node knows of its cluster without the incidents, which only the default namespace has.
type Cluster struct {
	Voters     wire.Voters
	Refusal    *wire.Shortage // why writes are refused, or nil
	LowOnSpace bool
}

// Verdict says in one sentence how some namespaces are. It is the headline of rollcall status, of the dashboard and of
// the browser's tab.
func (s *Snapshot) Verdict(namespaces []string, cluster Cluster, who Caller) *wire.Verdict {
	open := slices.DeleteFunc(slices.Clone(s.incidents.Open), func(in *incident.Incident) bool {
		_, covered := slices.BinarySearch(namespaces, in.NS)
		return !covered || s.isCalledOff(in)
	})
	if cluster.Refusal != nil {
		return verdictOfRefusal(cluster.Refusal, open)
	}
	if len(open) > 0 && !open[0].Silenced { // the silenced ones come last
		return verdictOfIncidents(slices.DeleteFunc(open, func(in *incident.Incident) bool { return in.Silenced }), who)
	}

	v := &wire.Verdict{Level: "notice", Headline: "No incident is open"}
	if len(open) > 0 {
		v.Headline = countIn(len(open), "incident", "silenced")
	}

	noted, kinds, held := s.first(&Query{Namespaces: namespaces}), s.Kinds(namespaces...), s.countHeld(namespaces)
	notices := s.describeNotices(namespaces)
	switch worst := describeWorstState(kinds, noted, s.countResting(namespaces)); {
	case len(noted) > 0 && noted[0].Severity != "" && !noted[0].Silenced: // its incident has yet to open
		t := noted[0]
		v.Level, v.NS, v.Name = wire.SeverityWarning, t.NS, t.Name
		v.Headline = capitalize(t.Kind + " " + t.Name + " " + thing.Predicate(t.State))
	case cluster.Voters.Missing > 0: // it concerns every namespace, but only the default one gets an incident
		v.Headline = "The cluster lacks " + words.Count(cluster.Voters.Missing, "voter")
		if !slices.ContainsFunc(open, func(in *incident.Incident) bool { return in.Thing().Kind == thing.Node }) {
			v.Level = wire.SeverityWarning
		}
	case held > 0: // people and devices have no incidents
		v.Details = countIn(held, "silent lease", thing.Held)
	case cluster.LowOnSpace:
		v.Details = "the cluster is low on space"
	case worst != "":
		v.Details = worst
	case len(open) == 0 && len(kinds) > 0 && notices == "":
		v.Level, v.Headline = "ok", "All is well"
	}

	if v.Level == "notice" {
		v.Details = joinReasons(v.Details, notices)
	}
	return v
}

// isCalledOff reports whether the job of an incident is paused or retired. The incident may not know that yet.
func (s *Snapshot) isCalledOff(in *incident.Incident) bool {
	return in.Subject.Kind == wire.SubjectJob && s.namespace(in.NS).calledOff[in.ID]
}

// verdictOfRefusal says that the cluster is out of space, even if no incident does, or a silence covers it.
func verdictOfRefusal(refusal *wire.Shortage, open []*incident.Incident) *wire.Verdict {
	v := &wire.Verdict{Level: wire.SeverityCritical, Headline: "The cluster is out of space", Shortage: refusal}

	others := slices.DeleteFunc(open, func(in *incident.Incident) bool { return in.Silenced || in.Finding.Source == wire.SourceSpace })
	if len(others) > 0 {
		v.Details = words.Count(len(others), "more incident")
	}
	return v
}

// verdictOfIncidents names the gravest incident, and counts the others. The incident of a dead machine stands for the
// incidents that it explains.
func verdictOfIncidents(open []*incident.Incident, who Caller) *wire.Verdict {
	type machine struct{ ns, name string }
	dead := map[machine]*incident.Incident{}
	causeOf := func(in *incident.Incident) *incident.Incident {
		if cause := dead[machine{in.NS, in.DiedWith()}]; cause != nil {
			return cause
		}
		return in
	}
	for _, in := range open {
		if in.Subject.Kind == wire.SubjectMachine && in.Healthy == 0 {
			dead[machine{in.NS, in.Subject.Name}] = in
		}
	}

	// The list ranks a critical incident equal to a warning that will be critical after its grace.
	urgent := slices.IndexFunc(open, func(in *incident.Incident) bool { return thing.IsUrgent(in.Severity(), in.Thing().State) })
	gravest := causeOf(open[max(0, urgent)])

	// A name can have a colon, so the details are cut off only after the title.
	shown, ref := Visible(gravest, who), gravest.Thing()
	predicate, _, _ := strings.Cut(strings.TrimPrefix(shown.Summary(), shown.Title()), ": ")
	v := &wire.Verdict{Level: wire.SeverityWarning, Headline: capitalize(shown.Title() + predicate), NS: gravest.NS, Name: ref.Name}
	if ref.Kind == thing.Space || ref.Kind == thing.Bootstrap { // it belongs to no namespace
		v.NS, v.Name = "", ""
	}
	if gravest.IsGrave() && !thing.IsBack(ref.State) {
		v.Level = wire.SeverityCritical
	}

	if others := slices.DeleteFunc(open, func(in *incident.Incident) bool { return causeOf(in) == gravest }); len(others) > 0 {
		v.Details = words.Count(len(others), "more incident")
	}
	return v
}

func (s *Snapshot) countHeld(namespaces []string) (held int) {
	s.view(func(r *registry.Replica, mono time.Duration) {
		for _, h := range r.Leases().Holds(r.ClusterNow(mono)) {
			if slices.Contains(namespaces, h.NS) {
				held += h.Held
			}
		}
	})
	return held
}

func (s *Snapshot) countResting(namespaces []string) (resting int) {
	for _, ns := range namespaces {
		if n := s.namespace(ns); n.counts[kindState{thing.Service, thing.Stopped}].all > 0 {
			resting += n.countResting()
		}
	}
	return resting
}

// describeWorstState returns words such as "1 machine and 4 services are stopped", or "" if every thing does its work.
// It leaves out a number of resting services.
func describeWorstState(kinds []wire.KindCount, noted []*wire.Thing, resting int) string {
	unusual := map[kindState]int{{thing.Service, thing.Stopped}: -resting}
	for _, k := range kinds {
		for _, s := range k.States {
			if !isUsual(k.Kind, s.State) {
				unusual[kindState{k.Kind, s.State}] += s.Count
			}
		}
	}
	for _, t := range noted {
		if t.State == thing.Offline { // only a declared device is noted
			unusual[kindState{t.Kind, t.State}]++
		}
	}

	for _, state := range thing.States {
		var subjects []string
		total := 0
		for _, k := range kinds {
			if n := unusual[kindState{k.Kind, state}]; n > 0 {
				subjects, total = append(subjects, thing.Count(n, k.Kind)), total+n
			}
		}

		if total > 0 {
			return strings.Join(subjects, " and ") + " " + predicateOf(total, state)
		}
	}
	return ""
}

// isUsual reports whether a state belongs to a good day.
func isUsual(kind, state string) bool {
	switch state {
	case thing.Up, thing.OK, thing.Running, thing.Waiting, thing.Occupied, thing.Online, thing.Offline:
		return true
	}
	return kind == thing.Lock && state == thing.Held
}

// countIn returns words such as "2 incidents are silenced".
func countIn(n int, noun, state string) string {
	return words.Count(n, noun) + " " + predicateOf(n, state)
}

func predicateOf(n int, state string) string {
	if n == 1 {
		return thing.Predicate(state)
	}
	return thing.PluralPredicate(state)
}

// capitalize is for a sentence that begins with a kind.
func capitalize(sentence string) string {
	return strings.ToUpper(sentence[:1]) + sentence[1:]
}
