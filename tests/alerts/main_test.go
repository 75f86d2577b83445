//go:build deploy && linux

// Package alerts_test tests the files of deploy/monitoring with promtool, and with a real
// Prometheus and Alertmanager that watch real nodes.
package alerts_test

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const (
	root          = "../../"
	rollcall      = root + "bin/rollcall"
	rulesFile     = root + "deploy/monitoring/alerts.yaml"
	scrapeFile    = root + "deploy/monitoring/prometheus.yml"
	dashboardFile = root + "deploy/monitoring/grafana.json"
	runbookFile   = root + "docs/operating/monitoring.md"
)

var ruleTestFiles = []string{root + "deploy/monitoring/alerts_test.yaml", root + "deploy/monitoring/alerts_slow_test.yaml"}

var speedup = flag.Int("speedup", 6, "divide every duration of the rules and of the scrape configuration by this; 1 runs them unchanged")

// scaled converts a duration of the shipped files to the time of this run.
func scaled(d time.Duration) time.Duration {
	return (d / time.Duration(*speedup)).Round(time.Millisecond)
}

// duration matches a `for`, an interval, a range or an offset.
var duration = regexp.MustCompile(`(\bfor: |_interval: |\[|\boffset )((?:\d+[smhdw])+)\b`)

// readScaled reads a file for Prometheus and scales its durations.
func readScaled(t *testing.T, path string) string {
	t.Helper()
	if *speedup == 1 {
		return read(t, path)
	}
	return duration.ReplaceAllStringFunc(read(t, path), func(match string) string {
		parts := duration.FindStringSubmatch(match)
		d, err := model.ParseDuration(parts[2])
		check(t, err)
		return parts[1] + model.Duration(scaled(time.Duration(d))).String()
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

func readYAML(t *testing.T, path string, out any) {
	t.Helper()
	check(t, yaml.Unmarshal([]byte(read(t, path)), out))
}

func write(t *testing.T, path, text string) {
	t.Helper()
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// findProgram returns the first of the names that is in PATH.
func findProgram(t *testing.T, names ...string) string {
	t.Helper()
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatalf("%s is not in PATH: apt-get install prometheus prometheus-alertmanager", names[0])
	return ""
}

// eventually repeats a probe until it succeeds. It allows for the slowest alert that a
// test waits for, and for a busy machine.
func eventually(t *testing.T, probe func(context.Context) error) {
	t.Helper()
	clustertest.Await(t, scaled(10*time.Minute)+time.Minute, probe)
}
