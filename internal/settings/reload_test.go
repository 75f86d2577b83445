package settings

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
)

// reloading is a server that was started with a configuration file.
type reloading struct {
	*Reloader
	t    *testing.T
	file string
	log  *slog.Logger
}

func startWithFile(t *testing.T, text string, args ...string) reloading {
	t.Helper()
	r := reloading{t: t, file: clitest.WriteFile(t, text)}
	var s Server
	cmd := &cobra.Command{RunE: func(*cobra.Command, []string) (err error) {
		r.log, err = s.NewLogger(new(bytes.Buffer))
		return err
	}}
	s.AddFlags(cmd)
	flagparse.AcceptUnits(cmd)
	cmd.SetArgs(append([]string{"--node-id", "n1", "--config", r.file}, args...))
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	r.Reloader = s.NewReloader(cmd.Flags())
	return r
}

func (r reloading) reload(text string) (Reloaded, error) {
	if err := os.WriteFile(r.file, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return r.Reload(r.t.TempDir())
}

func (r reloading) mustReload(text string) Reloaded {
	r.t.Helper()
	result, err := r.reload(text)
	if err != nil {
		r.t.Fatal(err)
	}
	return result
}

func TestReloadKeepsPrecedenceAndRestoresDefaults(t *testing.T) {
	t.Setenv("ROLLCALL_OWNER_RATE", "7")
	r := startWithFile(t, "max-unfinished: 9\nmax-voters: 3\n", "--refusal-rate", "5")
	got := r.mustReload("log-level: debug\nowner-rate: 1\nrefusal-rate: 1\nowner-message-rate: 2\nedge: true\n")
	want := Reloaded{
		Rates:        api.Rates{Refusals: 5, Unfinished: api.DefaultUnfinished, OwnerRequests: 7, OwnerRenewals: api.DefaultOwnerRenewalRate, OwnerMessages: 2},
		Changed:      []string{"log-level: info -> debug", "max-unfinished: 9 -> 256", "owner-message-rate: 10 -> 2"},
		NeedsRestart: []string{"edge", "max-voters"},
		Overridden:   []string{"owner-rate", "refusal-rate"},
	}
	if !reflect.DeepEqual(got, want) || !r.log.Enabled(t.Context(), slog.LevelDebug) {
		t.Errorf("got %+v, want %+v and the level debug", got, want)
	}
	got = r.mustReload("owner-message-rate: 2\nedge: true\nmax-voters: 3\n")
	clitest.CheckLines(t, got.Changed, "log-level: debug -> info")
	clitest.CheckLines(t, got.NeedsRestart, "edge")
}

func TestReloadOfTheSameFileChangesNothing(t *testing.T) {
	const text = "event-age: 7d\nmail-bytes: 8GiB\nallowed-hosts: [a, b]\ninsecure: true\n"
	r := startWithFile(t, text, "--join", "n1,n2", "--join", "http://unusable", "--protection", "threshold=0.5,max_hold=1d",
		"--protection", "service=web,threshold=0.3,fallback=true", "--max-message", "32KiB", "--dead-node-after", "2d", "--tenant-share", "100%", "--edge")
	if got := r.mustReload(text); len(got.Changed)+len(got.NeedsRestart)+len(got.Overridden) > 0 {
		t.Errorf("got %+v", got)
	}
}

func TestReloadOfABadFileKeepsTheLevel(t *testing.T) {
	r := startWithFile(t, "")
	for text, want := range map[string]string{
		"log-levl: warn":          `:2: unknown key "log-levl"`,
		"owner-rate: fast":        "want a number",
		"owner-rate: -5":          "owner-rate -5",
		"token-rate: 5":           "need --secret-file",
		"log-format: xml":         "want text or json",
		"when-removed: stay":      "want exit or wait",
		"monitor-addr: 7703":      "want host:port",
		"secret-file: /not/there": "/not/there",
		"audit-log: /not/there/a": "create the directory",
		"[":                       "read configuration",
	} {
		if _, err := r.reload("log-level: debug\n" + text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: want %q, got %v", text, want, err)
		}
		if r.log.Enabled(t.Context(), slog.LevelDebug) {
			t.Fatalf("%q changed the level", text)
		}
	}
}

func TestReloadNeedsARegularFile(t *testing.T) {
	if _, err := startWithFile(t, "", "--config", "").Reload(""); !errors.Is(err, ErrNoFile) {
		t.Errorf("without a file: %v", err)
	}
	if _, err := startWithFile(t, "", "--config", os.DevNull).Reload(t.TempDir()); err == nil || !strings.Contains(err.Error(), "regular file") {
		t.Errorf("with a device: %v", err)
	}
}

func TestEveryRateIsReloadable(t *testing.T) {
	var s Server
	rates := reflect.ValueOf(&s.Node.Rates).Elem()
	for _, row := range s.Node.Settings() {
		isRate := false
		for _, field := range rates.Fields() {
			isRate = isRate || field.Addr().Interface() == row.Field
		}
		if isRate != slices.Contains(reloadable, row.Name) && row.Name != "notify" && row.Name != "allowed-origins" {
			t.Errorf("%s: is a field of api.Rates: %t, but the list reloadable disagrees", row.Name, isRate)
		}
	}
}

func TestReloadRefusesWhatTheNextStartWouldRefuse(t *testing.T) {
	const exposed = "http-addr: ':7700'\n"
	r := startWithFile(t, exposed+"insecure: true")
	if _, err := r.reload(exposed); err == nil || !strings.Contains(err.Error(), "--insecure") {
		t.Errorf("got %v, want an error that names --insecure", err)
	}
}
