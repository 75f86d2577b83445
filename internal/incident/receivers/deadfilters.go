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
	value   string
	warning string // it may quote the name of a service
}

var validID = regexp.MustCompile(`^[A-Za-z0-9._~:@+|='#-]{1,128}$`)

// canMatch has the rule for the values of each key that takes names. They follow the rules of package
// api/internal/params, which only the API may import.
var canMatch = map[string]func(value string) bool{
	"namespace": validName.MatchString, "service": isService, "id": isID, "machine": validID.MatchString, "tag": isTag,
}

func isID(value string) bool { return validID.MatchString(value) && value != "." && value != ".." }

// isService admits free text, because the service of a device may be "living room". It refuses text that looks
// like a list or a pattern, which is valid but nearly always a mistake.
func isService(value string) bool {
	return isText(value, wire.MaxRoom) && !strings.ContainsAny(value, ",;|[]*") && value == strings.TrimSpace(value)
}

// isTag refuses a comma with a space, which is valid in a tag but nearly always meant as a list.
func isTag(value string) bool { return isText(value, wire.MaxTag) && !strings.Contains(value, ", ") }

func isText(value string, maxBytes int) bool {
	return len(value) <= maxBytes && utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
}

// kindLimit says which values of a key a kind of subject can have.
type kindLimit struct {
	key      string
	possible []string
}

var limitsOfKind = map[string][]kindLimit{
	wire.SubjectNode: {
		{key: "service"},
		{key: "tag"},
		{key: "machine"},
		{key: "namespace", possible: []string{wire.DefaultNS}},
		{key: "cause", possible: []string{wire.IncidentMissing, wire.IncidentCritical}},
	},
	wire.SubjectMachine: {{key: "service", possible: []string{catalog.AgentService}}},
}

// deadFilters returns the values that are no names, and the kinds that another key excludes.
func (s Spec) deadFilters() (dead []deadFilter) {
	for _, pair := range s {
		key, value := pair[0], pair[1]
		if rule := canMatch[key]; rule != nil && !rule(value) {
			warning := Describe([]Spec{{pair}}, true) + " matches nothing: a value is one exact name; " + adviceList(key)
			dead = append(dead, deadFilter{key: key, value: value, warning: warning})
		}
	}

	for _, kind := range s.all("kind") {
		for _, limit := range limitsOfKind[kind] {
			values := s.all(limit.key)
			if values == nil || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(limit.possible, value) }) {
				continue
			}

			warning := fmt.Sprintf("kind=%s matches nothing together with this %s, because all keys must match: give that kind a receiver of its own", kind, limit.key)
			dead = append(dead, deadFilter{key: "kind", value: kind, warning: warning})
		}
	}
	return dead
}

// deadKey returns a key whose values are all dead, so that the receiver hears nothing. It returns "" if there is none.
func (s Spec) deadKey() string {
	dead := s.deadFilters()
	for _, candidate := range dead {
		isAlive := func(value string) bool {
			return !slices.ContainsFunc(dead, func(d deadFilter) bool { return d.key == candidate.key && d.value == value })
		}
		if !slices.ContainsFunc(s.all(candidate.key), isAlive) {
			return candidate.key
		}
	}
	return ""
}

// reportDeadFilters lists a task for each receiver with a dead key, until the returned function is called.
// A task ends up in bug reports, so it quotes no value.
func (g *Group) reportDeadFilters(list []*Receiver) (withdraw func()) {
	for _, r := range list {
		if r.deadKey != "" {
			g.Failing.Report(taskFilter.For(r.Name), fmt.Errorf("its key %s matches nothing", r.deadKey))
		}
	}

	return func() {
		for _, r := range list {
			g.Failing.Report(taskFilter.For(r.Name), nil)
		}
	}
}
