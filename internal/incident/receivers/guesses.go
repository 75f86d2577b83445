package receivers

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/incident/notify"
)

// templateValues has the shipped templates, each with the further keys that it needs.
var templateValues = map[string]string{"discord": "", "teams": "", "telegram": ",to=CHAT_ID", "pagerduty": ",secret=@FILE"}

// listKeys has the keys that people give several values.
var listKeys = []string{"namespace", "service", "machine", "id", "tag", "kind", "cause", "severity", "label", "to"}

// checkGuesses explains a spec that uses a template as a format, or that lists values between commas. It quotes no value.
func (s Spec) checkGuesses() error {
	for i, pair := range s {
		key := strings.ToLower(pair[0])
		if values, isTemplate := templateValues[key]; isTemplate {
			return fmt.Errorf("%s is a template, not a format: write %s=URL,template=%[1]s%[3]s, or in the file %[2]s: URL and template: %[1]s",
				key, notify.Webhook, values)
		}

		// In a flag, "service=a,b" ends with a pair without a key.
		if key == "" && i > 0 && slices.Contains(listKeys, s[i-1][0]) {
			return errors.New("want KEY=VALUE between commas: " + adviceList(s[i-1][0]))
		}
	}
	return nil
}

// adviceList says how to give a key several values.
func adviceList(key string) string {
	return fmt.Sprintf("for several, write a list such as %s: [a, b], or repeat the key in a flag, as in %[1]s=a,%[1]s=b", key)
}
