//go:build deploy && linux

package alerts_test

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const runbookURL = "https://github.com/rollcall/rollcall/blob/main/docs/operating/monitoring.md#"

// selector matches a metric of a node, with its label matchers.
var selector = regexp.MustCompile(`(?:^|[^:\w])((?:rollcall|process|go)_\w+(?:\{[^}]*\})?)`)

type rule struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

func readRules(t *testing.T) (rules []rule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []rule } }
	readYAML(t, rulesFile, &file)
	for _, group := range file.Groups {
		rules = append(rules, group.Rules...)
	}
	return rules
}

func TestRulesPassPromtool(t *testing.T) {
	t.Parallel()
	promtool := findProgram(t, "promtool")
	clustertest.Output(t, exec.Command(promtool, "check", "rules", "--lint-fatal", rulesFile))
	clustertest.Output(t, exec.Command(promtool, append([]string{"test", "rules"}, ruleTestFiles...)...))
}

func TestEveryAlertHasACaseThatFiresAndOneThatDoesNot(t *testing.T) {
	fires, silent := make(map[string]bool), make(map[string]bool)
	for _, path := range ruleTestFiles {
		var file struct {
			Tests []struct {
				Cases []struct {
					Alertname string
					Expected  []any `yaml:"exp_alerts"`
				} `yaml:"alert_rule_test"`
			}
		}
		readYAML(t, path, &file)
		for _, test := range file.Tests {
			for _, c := range test.Cases {
				fires[c.Alertname] = fires[c.Alertname] || len(c.Expected) > 0
				silent[c.Alertname] = silent[c.Alertname] || len(c.Expected) == 0
			}
		}
	}
	for _, r := range readRules(t) {
		if r.Alert != "" && !(fires[r.Alert] && silent[r.Alert]) {
			t.Errorf("%s: a case that fires: %t; a case that does not: %t", r.Alert, fires[r.Alert], silent[r.Alert])
		}
	}
}

func TestEveryAlertHasARunbookEntry(t *testing.T) {
	entries := make(map[string]string)
	for _, section := range strings.Split(read(t, runbookFile), "\n#") {
		if title, text, _ := strings.Cut(section, "\n"); strings.HasPrefix(title, "## Rollcall") {
			entries[strings.TrimPrefix(title, "## ")] = strings.TrimSpace(text)
		}
	}
	for _, r := range readRules(t) {
		if r.Alert == "" {
			continue
		}
		severity := r.Labels["severity"]
		if !slices.Contains([]string{"critical", "warning"}, severity) || r.Annotations["summary"] == "" {
			t.Errorf("%s lacks a severity or a summary", r.Alert)
		}
		if got, want := r.Annotations["runbook_url"], runbookURL+strings.ToLower(r.Alert); got != want {
			t.Errorf("%s links to %q, want %q", r.Alert, got, want)
		}
		delay := "after " + r.For
		if r.For == "" {
			delay = "at once"
		}
		if want := "**" + severity + "** " + delay + "."; !strings.HasPrefix(entries[r.Alert], want) {
			t.Errorf("docs/operating/monitoring.md needs an entry ### %s that begins with %q", r.Alert, want)
		}
		delete(entries, r.Alert)
	}
	for name := range entries {
		t.Errorf("docs/operating/monitoring.md has an entry for %s, which is no alert", name)
	}
}

func TestPageShowsTheScrapeConfiguration(t *testing.T) {
	if !strings.Contains(read(t, runbookFile), "```yaml\n"+read(t, scrapeFile)+"```") {
		t.Error("docs/operating/monitoring.md differs from deploy/monitoring/prometheus.yml")
	}
}

// checkMetricsExist looks for each selector of the rules, and each metric of the runbook,
// among the series of real nodes.
func checkMetricsExist(t *testing.T, m *monitor) {
	text := read(t, runbookFile)
	for _, r := range readRules(t) {
		text += " " + r.Expr + " " + strings.ReplaceAll(r.Annotations["summary"], "{", " ")
	}
	for _, match := range selector.FindAllStringSubmatch(text, -1) {
		if strings.HasSuffix(match[1], "_") {
			continue // a prefix, as in rollcall_raft_…
		}
		result, err := m.query(t.Context(), "last_over_time("+match[1]+"[1h])")
		check(t, err)
		if len(result) == 0 {
			t.Errorf("no node exports %s", match[1])
		}
	}
}
