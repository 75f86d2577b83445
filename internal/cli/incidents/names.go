package incidents

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// neverInTrouble returns words such as "ann is a person, and people have no incidents" if that is true of all things of
// a name, or else "".
func neverInTrouble(things []wire.Thing) string {
	if len(things) == 0 || slices.ContainsFunc(things, func(t wire.Thing) bool { return t.Kind != thing.Person && t.Kind != thing.Room }) {
		return ""
	}
	return fmt.Sprintf("%s is a %s, and %s have no incidents", things[0].Name, things[0].Kind, thing.Plural(things[0].Kind))
}

// hintAtOtherIncidents points to the incidents that trouble the things of a name, but have another subject. A service
// is also in trouble through the incident of a declared instance.
func hintAtOtherIncidents(things []wire.Thing, list *wire.Incidents) (hints []string) {
	if text := neverInTrouble(things); text != "" {
		return []string{text}
	}

	for _, t := range things {
		isListed := slices.ContainsFunc(list.Incidents, func(in wire.Incident) bool { return in.ID == t.Incident })
		if t.Incident != 0 && !isListed {
			hints = append(hints, fmt.Sprintf("%s %s %s: see rollcall incidents %d%s", t.Kind, t.Name, thing.Predicate(t.State), t.Incident, command.NSFlag(t.NS)))
		}
	}
	return hints
}

// hintAtJobs points to the incidents of the jobs of a service, which are not those of the service itself.
func hintAtJobs(ctx context.Context, r *command.Client, service string) (hints []string) {
	jobs, _ := r.ListThings(ctx, url.Values{"kind": {thing.Job}, "service": {service}, "trouble": {"true"}})
	for _, t := range jobs {
		if t.Name != service {
			hints = append(hints, fmt.Sprintf("job %s of that service %s: see rollcall incidents --service %s%s",
				t.Name, thing.Predicate(t.State), command.ShellWord(service), command.NSFlag(t.NS)))
		}
	}
	return hints
}
