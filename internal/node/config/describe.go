package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/secret"
)

// Describe fills in the defaults and returns the settings. They end up in bug reports, so they have
// neither credentials nor the names of services.
func (c *Config) Describe() (settings []wire.Setting) {
	for _, s := range c.Settings() {
		s.SetDefault()
		settings = append(settings, wire.Setting{Name: s.Name, Value: secret.Redact(formatSetting(s.Field))})
	}
	return settings
}

func formatSetting(field any) string {
	switch p := field.(type) {
	case *[]string:
		return strings.Join(*p, " ")
	case *[]receivers.Spec:
		return receivers.Describe(*p, false)
	case *[]Protection:
		rules := slices.Clone(*p)
		for i := range rules {
			if rules[i].Service != "" {
				rules[i].Service = "(hidden)"
			}
		}
		return fmt.Sprintf("%+v", rules)
	}
	return fmt.Sprint(reflect.ValueOf(field).Elem().Interface())
}
