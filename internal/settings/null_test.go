package settings

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestNullIsNotSet(t *testing.T) {
	for text, want := range map[string]string{
		"max-voters: ~":      "5",
		"notify:":            "",
		"join: null":         "[]",
		"notify: null":       "",
		"protection: null":   "",
		"hold-rules: Y":      "true",
		"dashboard-url: off": "off", "dashboard-url: false": "off",

		"protection: [{ns: null, service: ~, threshold: 0.5, max-hold: ~, fallback: yes}]": "threshold=0.5,fallback=true",
		"protection: [{service: 'null', threshold: 0.5}]":                                  "service=null,threshold=0.5",

		"notify: {slack: http://a, ntfy: null, namespace: null, tag: [~, a], resolved: false}": "slack=(hidden),tag=a,resolved=off",
		"notify: {slack: http://a, service: a, service: b}":                                    "slack=(hidden),service=a,service=b",
		"notify: {slack: http://a, service: web, api}":                                         "slack=(hidden),service=web,(unknown)=(hidden)",
		"notify: {slack: http://a, name: null, secret: null, to: null}":                        "slack=(hidden)",
		"notify: [{slack: http://a, name: null}, {ntfy: http://a, name: null}]":                "slack=(hidden);ntfy=(hidden)",

		// These work with the text null.
		"notify: {slack: http://a, name: null, namespace: null}":         "slack=(hidden),name=null",
		"notify: {webhook: http://a, template: pagerduty, secret: null}": "webhook=(hidden),template=pagerduty,secret=(hidden)",
	} {
		flags := new(Server).flags()
		key, _, _ := strings.Cut(text, ":")
		err := apply(flags, clitest.WriteFile(t, text))
		if got := flags.Lookup(key).Value.String(); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestNullHidesNoMistake(t *testing.T) {
	for text, want := range map[string]string{
		"secret-file:":      "secret-file: want the name of a file",
		"secret_file: null": "secret_file: want the name of a file",
		"tls-cert: ~":       "tls-cert: want the name of a file",
		"tls-key: ~":        "tls-key: want the name of a file",
		"max-voters:":       "for the default, remove the key",
		"protection:":       "want a list of rules",
		"---\n":             "want lines of key: value",
		"protection: [{threshold: 0.5, max-hold: }]": "max_hold: ",
		"node-di: null":     `unknown key "node-di"`,
		"node-di:":          `unknown key "node-di"`,
		"edge:\nedge: true": "appears twice",
		"protection: [{threshold: 0.5, service:web}]": "want one of namespace",
	} {
		if err := apply(new(Server).flags(), clitest.WriteFile(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestReceiversRefuseLostValues(t *testing.T) {
	t.Chdir(t.TempDir())
	r := startWithFile(t, "")
	for value, want := range map[string]string{
		"namespace:":        "namespace has no value: give it one, or remove the key",
		"tag:\n  - a\n  -":  "tag has no value",
		"secret:":           "secret has no value",
		"header-file: null": "null: no such file",
	} {
		if _, err := r.reload("notify:\n  webhook: http://a\n  " + value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", value, err, want)
		}
	}
}

func TestRulesThatDifferOnlyByNullAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	r := startWithFile(t, "")
	for _, text := range []string{
		"protection: [{threshold: 0.3}, {service: null, threshold: 0.5}]",
		"protection: [{ns: default, threshold: 0.3}, {ns: null, threshold: 0.5}]",
	} {
		if _, err := r.reload(text); err == nil || !strings.Contains(err.Error(), "two rules") {
			t.Errorf("%s: got %v, want a refusal of two rules", text, err)
		}
	}
}
