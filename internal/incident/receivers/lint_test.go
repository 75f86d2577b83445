package receivers

import (
	"os"
	"strings"
	"testing"
)

func TestTemplatesThatSayNothingDrawAWarning(t *testing.T) {
	t.Chdir(t.TempDir())
	for source, want := range map[string]string{
		`{"text": "{{ .Title }}"}`:                        "has no placeholder",
		`{"text": "$text", "key": "${secret}"}`:           "has no placeholder",
		`{"${text}": "hush"}`:                             "has no placeholder",
		"[\"${title}\",\n\"hush {{ .CommonLabels.a }}\"]": "another syntax in line 2",
		`["${title} $text"]`:                              "another syntax in line 1",
		`["${title} {{ link }}"]`:                         "another syntax in line 1",
		`{"text":"${text} costs $5 in $total"}`:           "",
		`{"on": {"$if": "resolved", "then": 0}}`:          "",
	} {
		if err := os.WriteFile("t.json", []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		got := strings.Join(Warnings([]Spec{{{"webhook", "http://a"}, {"template", "@t.json"}}}), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: got %q, want %q", source, got, want)
		}
	}

	for _, name := range []string{"discord", "teams", "telegram", "pagerduty"} {
		if got := Warnings([]Spec{{{"webhook", "http://a"}, {"template", name}}}); got != nil {
			t.Error(got)
		}
	}
}

func TestNullAsASecretDrawsAWarning(t *testing.T) {
	for secret, want := range map[string]int{"null": 1, "~": 1, "nullable": 0} {
		if got := Warnings([]Spec{{{"webhook", "http://a"}, {"template", "pagerduty"}, {"secret", secret}}}); len(got) != want {
			t.Errorf("%s: got %q", secret, got)
		}
	}
}
