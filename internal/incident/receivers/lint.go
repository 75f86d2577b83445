package receivers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/notify"
)

var validID = regexp.MustCompile(`^[A-Za-z0-9._~:@+|='#-]{1,128}$`)

// namePatterns has the values that a key can match. A tag may have a comma and a space, but hardly does.
var namePatterns = map[string]*regexp.Regexp{
	"namespace": validName, "service": validName, "id": validID, "machine": validID, "tag": regexp.MustCompile(`^([^,]|,\S){1,64},?$`),
}

// Warnings points out the parts of filters that can never match, and templates and secrets that say nothing.
// They are no errors, because released versions accept them.
func Warnings(specs []Spec) (warnings []string) {
	for i, s := range specs {
		warn := func(format string, args ...any) {
			warnings = append(warnings, fmt.Sprintf("receiver %d: ", i+1)+fmt.Sprintf(format, args...))
		}
		for _, pair := range s {
			if pattern := namePatterns[pair[0]]; pattern != nil && !pattern.MatchString(pair[1]) {
				warn("%s matches nothing: a value is one exact name; for several, write a list such as %s: [a, b], or repeat the key in a flag", Describe([]Spec{{pair}}, true), pair[0])
			}
		}
		if secret := s.one("secret"); secret == "~" || strings.EqualFold(secret, "null") {
			warn("the secret is YAML's word for no value, and is sent as text: give the real one as secret=@FILE")
		}
		if t, err := notify.ReadTemplate(s.one("template")); err == nil && t.Warning() != "" {
			warn("the template %s %s", s.one("template"), t.Warning())
		}
		for _, kind := range s.all("kind") {
			for _, only := range limitsOfKind[kind] {
				if values := s.all(only[0]); values != nil && !slices.ContainsFunc(values, func(v string) bool { return slices.Contains(only[1:], v) }) {
					warn("kind=%s matches nothing together with this %s, because all keys must match: give that kind a receiver of its own", kind, only[0])
				}
			}
		}
	}
	return warnings
}

// limitsOfKind has the keys that restrict a kind of subject, each followed by the only values that such a subject has.
var limitsOfKind = map[string][][]string{
	wire.SubjectNode:    {{"service"}, {"tag"}, {"machine"}, {"namespace", wire.DefaultNS}, {"cause", wire.IncidentMissing, wire.IncidentCritical}},
	wire.SubjectMachine: {{"service", catalog.AgentService}},
}
