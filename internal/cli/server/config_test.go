package server

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/settings"
)

func checkFile(t *testing.T, wantCode int, text string) (out, errOut string) {
	t.Helper()
	return rollcall.Run(t, wantCode, "server", "--check-config", "--node-id", "n1", "--data-dir", t.TempDir(), "--config", clitest.WriteFile(t, text))
}

func TestSettingsAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"mail-bytes: 8GiB":                      "8589934592",
		"mail-bytes: 2Gi":                       "2147483648",
		"mail-bytes: 1.5 GB":                    "1500000000",
		"max-message: 32kib":                    "32768",
		"max-message: 0x1b":                     "27",
		"tenant-share: 0%":                      "0",
		"event-age: 7d":                         "168h0m0s",
		"event-age: 1w1.5d30m":                  "204h30m0s",
		"protection: threshold=0.5,max_hold=1d": "threshold=0.5,max_hold=24h0m0s",
		"join: n1 n2 n3":                        "[n1,n2,n3]",
		"join: |\n  n1\n  n2:7712\n":            "[n1,n2:7712]",
		"join: ['[::1]', '[::1]:7712', a_b.c.]": "[[::1],[::1]:7712,a_b.c.]",
		"allowed-hosts: https://a.example/, b:8\ninsecure: true": "[https://a.example/,b:8]",
	} {
		key, _, _ := strings.Cut(text, ":")
		for _, saved := range []string{text, clitest.AsPowerShellSaves(text)} {
			out, _ := checkFile(t, 0, saved)
			if got := regexp.MustCompile(`(?m)^` + key + ` +(\S+)`).FindStringSubmatch(out)[1]; got != want {
				t.Errorf("%q gave %s, want %s", saved, got, want)
			}
		}
	}
}

func TestCheckConfigRefusesWhatCannotWork(t *testing.T) {
	for text, want := range map[string]string{
		"join: http://n1:7700":         "gossip port",
		"join: n1;n2":                  "want a host name",
		"join: n1:77020":               "want a port",
		"join: $PEERS":                 "expands no variables",
		"advertise: ${POD_IP}":         "expands no variables",
		"http-addr: $(POD_IP):7700":    "expands no variables",
		`allowed-hosts: "*.svc"`:       "wildcards",
		"allowed-hosts: https://*.svc": "wildcards",
		"allowed-hosts: 10.0.0.0/8":    "want a host name",
		"mail-bytes: 1,5GB":            "want a size",
		"max-message: 65.536":          "want a size",
		"mail-bytes: 15EiB":            "too large",
		"event-age: 7":                 "want a duration",
		"event-max: 100,000":           "want a whole number",
		"raft-multiplier: 1,5":         "want a number",
		"protection: threshold=30%":    "want a number",
		"debug-addr: :6060":            "loopback",
		"audit-log: no/such.log":       "create the directory no",
		"edge: maybe":                  "want true or false",
		"default-ttl: 25h":             "max-ttl",
		"edge: true # Z\xfcrich":       "save the file as UTF-8",
	} {
		if _, errOut := checkFile(t, exit.Usage, text); !strings.Contains(errOut, want) {
			t.Errorf("%q: want %q, got %s", text, want, errOut)
		}
	}
}

func TestCheckConfigWarnsOfLikelyMistakes(t *testing.T) {
	for text, want := range map[string]string{"join: n2:7700": "gossip port", `secret-file: ""`: "set but empty", "backup-interval: 6h": "set backup-dir"} {
		if _, errOut := checkFile(t, 0, text); !strings.Contains(errOut, want) {
			t.Errorf("%q: want %q, got %s", text, want, errOut)
		}
	}
}

func TestLongValueWidensOnlyItsOwnRow(t *testing.T) {
	long := strings.Repeat("x", 64)
	out, _ := checkFile(t, 0, "protection: [{service: "+long+", threshold: 0.5}]\n")
	if !regexp.MustCompile(`(?m)^http-addr {2,40}127.0.0.1:7700 {2,40}default$`).MatchString(out) || !strings.Contains(out, long) {
		t.Errorf("got\n%s", out)
	}
}

// TestCheckConfig checks that every setting is shown with the place where it was set.
func TestCheckConfig(t *testing.T) {
	t.Setenv("ROLLCALL_MAX_VOTERS", "3")
	file := clitest.WriteFile(t, "# a comment\ndata-dir: /var/lib/rollcall\nprotection: [{service: web, threshold: 0.5}]\n")
	out, _ := rollcall.Run(t, 0, "server", "--check-config", "--config", file, "--node-id", "n1")
	for _, line := range []string{
		`node-id +n1 +--node-id`,
		`max-voters +3 +ROLLCALL_MAX_VOTERS`,
		`data-dir +/var/lib/rollcall +\S+rollcall.yaml:2`,
		`protection +\S*service=web,threshold=0.5\S* +\S+rollcall.yaml:3`,
		`http-addr +127.0.0.1:7700 +default`,
	} {
		if !regexp.MustCompile(`(?m)^` + line + `$`).MatchString(out) {
			t.Errorf("no line %q in\n%s", line, out)
		}
	}
	if _, errOut := rollcall.Run(t, exit.Usage, "server", "--check-config", "--max-voters", "2"); !strings.Contains(errOut, "max-voters 2") {
		t.Errorf("a wrong value is not named: %s", errOut)
	}
}

func TestCheckConfigHidesCredentials(t *testing.T) {
	const key = "hushhushhushhushhushhush"
	out, errOut := rollcall.Run(t, exit.Usage, "server", "--check-config", "--node-id", "n1", "--data-dir", t.TempDir(),
		"--secret-file", "rcsecret_"+key, "--tls-key", "rc_first_"+key, "--dashboard-url", "https://ops:"+key+"@example.com",
		"--notify", "email=smtp://u:"+key+"@example.com,label=team:db,from=a@example.com,to=b@example.com")

	if strings.Contains(out+errOut, key) {
		t.Errorf("got\n%s%s\nwant no credential", out, errOut)
	}
	if want := "label=team:db,from=a@example.com"; !strings.Contains(out, want) {
		t.Errorf("got\n%s\nwant the receiver with %s", out, want)
	}
}

// readReference reads a page of the reference.
func readReference(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/reference/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// settingRows returns the settings of configuration.md with their defaults as
// they stand there, "" where there is none or words say it.
func settingRows(t *testing.T) map[string]string {
	t.Helper()
	rows := make(map[string]string)
	_, settings, _ := strings.Cut(readReference(t, "configuration.md"), "\n## Settings\n")
	settings, _, _ = strings.Cut(settings, "\n## ")
	for line := range strings.Lines(settings) {
		cells := strings.Split(line, "|")
		if len(cells) < 4 || !strings.Contains(cells[1], "`") {
			continue
		}
		keys, defaults := strings.Split(cells[1], ","), strings.Split(cells[2], ",")
		for i, key := range keys {
			value := ""
			if len(defaults) == len(keys) {
				value = strings.Trim(defaults[i], " `")
			}
			rows[strings.Trim(key, " `")] = value
		}
	}
	return rows
}

// TestEverySettingIsDocumented compares configuration.md with the flags of the
// server: every flag has a row with its default, and every row has a flag.
func TestEverySettingIsDocumented(t *testing.T) {
	rows := settingRows(t)
	newServerCmd("").Flags().VisitAll(func(f *pflag.Flag) {
		documented, ok := rows[f.Name]
		delete(rows, f.Name)
		switch {
		case !settings.IsSetting(f.Name):
		case !ok:
			t.Errorf("--%s has no row in configuration.md", f.Name)
		case f.Name != "node-id" && f.Name != "advertise" && !equalDefault(f, documented):
			t.Errorf("--%s is %q unless set, configuration.md has %q", f.Name, f.DefValue, documented)
		}
	})
	for name := range rows {
		t.Errorf("configuration.md has %s, the server no such flag", name)
	}
}

func equalDefault(f *pflag.Flag, documented string) bool {
	if f.Value.Type() == "duration" {
		is, err := time.ParseDuration(f.DefValue)
		says, wrong := time.ParseDuration(documented)
		return err == nil && wrong == nil && is == says
	}
	return strings.Trim(f.DefValue, "[]") == documented
}

// TestLimitsNameFlags checks that the flags in limits.md are flags of the server.
func TestLimitsNameFlags(t *testing.T) {
	named := regexp.MustCompile("`--([a-z-]+)`").FindAllStringSubmatch(readReference(t, "limits.md"), -1)
	if len(named) < 20 {
		t.Errorf("found only %d flags in limits.md: has its form changed?", len(named))
	}
	for _, m := range named {
		if newServerCmd("").Flags().Lookup(m[1]) == nil {
			t.Errorf("limits.md names --%s, which the server does not know", m[1])
		}
	}
}
