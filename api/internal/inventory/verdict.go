package inventory

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
)

// Verdict says in one sentence how some namespaces are. It is the headline of rollcall status, of the dashboard and of
// the browser's tab.
func (s *Snapshot) Verdict(namespaces []string, voters wire.Voters, who Caller) *wire.Verdict {
	loud, silenced := s.openIncidents(namespaces)
	if len(loud) > 0 {
		return verdictOfIncidents(loud, who)
	}

	v := &wire.Verdict{Level: wire.VerdictNotice, Headline: "No incident is open"}
	if len(silenced) > 0 {
		v.Headline = words.Count(len(silenced), "incident") + " " + be(len(silenced)) + " silenced"
	}

	noted, kinds := s.first(&Query{Namespaces: namespaces}), s.Kinds(namespaces...)
	held := s.countHeld(namespaces)
	switch {
	case len(noted) > 0 && noted[0].Severity != "" && !noted[0].Silenced: // its incident has yet to open
		t := noted[0]
		v.Level, v.NS, v.Name = wire.VerdictWarning, t.NS, t.Name
		v.Headline = capitalize(t.Kind + " " + t.Name + " " + thing.Predicate(t.State))
	case voters.Missing > 0: // it concerns every namespace, but only the default one gets an incident
		v.Headline = "The cluster lacks " + words.Count(voters.Missing, "voter")
		if !slices.ContainsFunc(silenced, func(in *incident.Incident) bool { return in.Subject.Kind == wire.SubjectNode }) {
			v.Level = wire.VerdictWarning
		}
	case held > 0: // people and devices have no incidents
		v.Details = words.Count(held, "silent lease") + " " + be(held) + " held"
	default:
		v.Details = describeWorstState(kinds, noted)
	}

	if v.Level == wire.VerdictNotice && v.Details == "" && len(silenced) == 0 && len(kinds) > 0 {
		v.Level, v.Headline = wire.VerdictOK, "All is well"
	}
	return v
}

// openIncidents returns the incidents of some namespaces, the gravest first.
func (s *Snapshot) openIncidents(namespaces []string) (loud, silenced []*incident.Incident) {
	for _, in := range s.Services.Incidents().Open {
		switch _, covered := slices.BinarySearch(namespaces, in.NS); {
		case !covered || in.IsCalledOff():
		case in.Silenced:
			silenced = append(silenced, in)
		default:
			loud = append(loud, in)
		}
	}
	return loud, silenced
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
	v := &wire.Verdict{Level: wire.VerdictWarning, Headline: capitalize(shown.Title() + predicate), NS: gravest.NS, Name: ref.Name}
	if gravest.IsGrave() && !thing.IsBack(ref.State) {
		v.Level = wire.VerdictCritical
	}

	others := slices.DeleteFunc(slices.Clone(open), func(in *incident.Incident) bool { return causeOf(in) == gravest })
	if len(others) > 0 {
		v.Details = words.Count(len(others), "more incident")
	}
	return v
}

func (s *Snapshot) countHeld(namespaces []string) (held int) {
	s.view(func(r *registry.Replica, mono time.Duration) {
		for _, h := range r.Holds(r.ClusterNow(mono)) {
			if slices.Contains(namespaces, h.NS) {
				held += h.Held
			}
		}
	})
	return held
}

// describeWorstState returns words such as "1 machine and 4 services are stopped", or "" if every thing does its work.
func describeWorstState(kinds []wire.KindCount, noted []*wire.Thing) string {
	unusual := map[kindState]int{}
	for _, k := range kinds {
		for _, s := range k.States {
			if !isUsual(k.Kind, s.State) {
				unusual[kindState{k.Kind, s.State}] = s.Count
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

		switch {
		case total == 1:
			return subjects[0] + " " + thing.Predicate(state)
		case total > 1:
			return strings.Join(subjects, " and ") + " " + thing.PluralPredicate(state)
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

func be(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// capitalize is for a sentence that begins with a kind.
func capitalize(sentence string) string {
	return strings.ToUpper(sentence[:1]) + sentence[1:]
}
