package agent

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/rollcall/rollcall/internal/agent/state"
)

// loadFile returns the log and the error of an agent that loads one file, and runs no checks.
func loadFile(t *testing.T, name, content string) (string, error) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	store, err := state.Open(state.Config{Node: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var log bytes.Buffer
	a := &Agent{cfg: Config{Node: "m1", Services: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))}, store: store, metrics: newMetrics(store, nil)}
	err = a.loadServices()
	return log.String(), err
}

func TestConsulsFilesLoadAsWindowsSavesThem(t *testing.T) {
	forms, err := txtar.ParseFile("servicefile/testdata/forms.txtar")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range forms.Files {
		log, err := loadFile(t, f.Name, "\ufeff"+strings.ReplaceAll(string(f.Data), "\n", "\r\n"))
		if err != nil || strings.Contains(log, "secret") || strings.Contains(log, "Consul's settings") != strings.HasPrefix(f.Name, "settings") {
			t.Errorf("%s: got %v, and the log %q", f.Name, err, log)
		}
	}
}

func TestScriptChecksWithoutTheFlagAreRefusedWithTheirLine(t *testing.T) {
	for name, content := range map[string]string{
		"one.yaml":    "service:\n\n  name: a\n  check: {args: [x], interval: 1s}",
		"both.yaml":   "service:\n\n  check: {ttl: 1s}\n  checks: [{script_args: [x], interval: 1s}]\n  name: a",
		"second.json": `{"service": {"name": "a", "checks": [` + "\n" + `{"ttl": "1s"},` + "\n" + `{"script": "x"}]}}`,
		"second.hcl":  "\n\nservice { name = \"a\"\ncheck { ttl = \"1s\" }\ncheck { args = [\"x\"], interval = \"1s\" } }",
		"beside.hcl":  "enable_local_script_checks = true\n\ncheck { name = \"c\", args = [\"x\"], interval = \"1s\" }",
	} {
		if _, err := loadFile(t, name, content); err == nil || !strings.Contains(err.Error(), name+":3: ") || !strings.Contains(err.Error(), "--enable-local-script-checks") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestListUnderCheckDoesNotHideMergedChecks(t *testing.T) {
	_, err := loadFile(t, "a.yaml", "x-base: &base {checks: [{args: [x], interval: 1m}]}\nservice: {<<: *base, name: a, check: [{ttl: 2m}]}")
	if err == nil || !strings.Contains(err.Error(), "--enable-local-script-checks") { // which only the merged check needs
		t.Errorf("got %v", err)
	}
}
