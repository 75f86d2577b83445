package settings

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestNullIsNotSet(t *testing.T) {
	for text, want := range map[string]string{
		"max-voters: ~":      "5",
		"join:":              "[]",
		"notify: null":       "",
		"protection: null":   "",
		"hold-rules: Y":      "true",
		"dashboard-url: off": "off", "dashboard-url: false": "off",

		"protection: [{ns: null, service: ~, threshold: 0.5, max-hold: , fallback: yes}]": "threshold=0.5,fallback=true",
		"protection: [{service: 'null', threshold: 0.5}]":                                 "service=null,threshold=0.5",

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
		"node-di:":          `unknown key "node-di"`,
		"edge:\nedge: true": "appears twice",
		"protection: [{threshold: 0.5, service:web}]": "want one of namespace",
	} {
		if err := apply(new(Server).flags(), clitest.WriteFile(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestSecretFileWithoutAValueDrawsAWarning(t *testing.T) {
	r := startWithFile(t, "secret-file:\n")

	var log strings.Builder
	r.server.WarnOfIgnoredSettings(r.started, &log)
	if !strings.Contains(log.String(), "admits every client") {
		t.Errorf("logged %q", log.String())
	}
}
