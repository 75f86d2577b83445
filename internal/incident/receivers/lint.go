package receivers

import (
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/internal/incident/notify"
)

// Warnings points out the flaws of filters, and templates and secrets that say nothing. See also [CheckFilters].
func Warnings(specs []Spec) (warnings []string) {
	for i, s := range specs {
		warn := func(format string, args ...any) {
			warnings = append(warnings, fmt.Sprintf("receiver %d: ", i+1)+fmt.Sprintf(format, args...))
		}
		for _, f := range s.flaws() {
			warn("%s", f.text)
		}
		for _, name := range s.all("service") {
			if s.chanceOf("service", name) == possible && !validName.MatchString(name) { // such as "postgres redis"
				warn("%s matches only devices whose service has exactly that name; %s", Describe([]Spec{{{"service", name}}}, true), adviceList("service"))
			}
		}
		if secret := s.one("secret"); secret == "~" || strings.EqualFold(secret, "null") {
			warn("the secret is YAML's word for no value, and is sent as text: give the real one as secret=@FILE")
		}
		if t, err := notify.ReadTemplate(s.one("template")); err == nil && t.Warning() != "" {
			warn("the template %s %s", s.one("template"), t.Warning())
		}
	}
	return warnings
}
