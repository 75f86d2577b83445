package receivers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/failing"
)

// taskFilter lets rollcall doctor warn of a dead filter. It is minor, so no metric or alert follows from it.
var taskFilter = failing.Task{
	Name: "notify_filter", Minor: true, Problem: "has a receiver with a filter that can never match",
	Cure: "run rollcall server --check-config with the node's settings, correct the filter that it names, and reload the node",
}

// deadFilter is a value of a filter that no incident can match.
type deadFilter struct {
	key     string
	warning string // it may quote the name of a service
}

var validID = regexp.MustCompile(`^[A-Za-z0-9._~:@+|='#-]{1,128}$`)

// canMatch has the rule for the values of each key that takes names. They follow the rules of package
// api/internal/params, which only the API may import.
var canMatch = map[string]func(value string) bool{
	"namespace": validName.MatchString, "service": isService, "id": isID, "machine": validID.MatchString, "tag": isTag,
}

func isID(value string) bool { return validID.MatchString(value) && value != "." && value != ".." }

// isService admits free text, because the service of a device may be "living room". It may even look like a
// list or a pattern, but hardly does.
func isService(value string) bool {
	return isText(value, wire.MaxRoom) && !strings.ContainsAny(value, ",;|[]*") && value == strings.TrimSpace(value)
}

// isTag refuses a comma with a space, which a tag may have, but hardly does.
func isTag(value string) bool { return isText(value, wire.MaxTag) && !strings.Contains(value, ", ") }

func isText(value string, maxBytes int) bool {
	return len(value) <= maxBytes && utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
}

// limitsOfKind has the keys that restrict a kind of subject, each followed by the only values that such a subject has.
var limitsOfKind = map[string][][]string{
	wire.SubjectNode:    {{"service"}, {"tag"}, {"machine"}, {"namespace", wire.DefaultNS}, {"cause", wire.IncidentMissing, wire.IncidentCritical}},
	wire.SubjectMachine: {{"service", catalog.AgentService}},
}

// deadFilters returns the values that are no names, and the kinds that another key excludes.
func (s Spec) deadFilters() (dead []deadFilter) {
	for _, pair := range s {
		key, value := pair[0], pair[1]
		if rule := canMatch[key]; rule != nil && !rule(value) {
			warning := Describe([]Spec{{pair}}, true) + " matches nothing: a value is one exact name; " + adviceList(key)
			dead = append(dead, deadFilter{key: key, warning: warning})
		}
	}

	for _, kind := range s.all("kind") {
		for _, limit := range limitsOfKind[kind] {
			key, possible := limit[0], limit[1:]
			values := s.all(key)
			if values == nil || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(possible, value) }) {
				continue
			}

			warning := fmt.Sprintf("kind=%s matches nothing together with this %s, because all keys must match: give that kind a receiver of its own", kind, key)
			dead = append(dead, deadFilter{key: "kind", warning: warning})
		}
	}
	return dead
}

// reportDeadFilters lists a task for each receiver with a dead filter, until the returned function is called.
// A task ends up in bug reports, so it quotes no value.
func (g *Group) reportDeadFilters(list []*Receiver) (withdraw func()) {
	for _, r := range list {
		if len(r.deadFilters) > 0 {
			g.Failing.Report(taskFilter.For(r.Name), fmt.Errorf("a value of its key %s matches nothing", r.deadFilters[0].key))
		}
	}

	return func() {
		for _, r := range list {
			g.Failing.Report(taskFilter.For(r.Name), nil)
		}
	}
}
