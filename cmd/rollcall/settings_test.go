package main

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/node"
)

type testSettings struct {
	name  string
	hosts []string
	after time.Duration
	edge  bool
}

func (s *testSettings) flags() *pflag.FlagSet {
	f := pflag.NewFlagSet("test", pflag.ContinueOnError)
	f.String("config", "", "")
	f.StringVar(&s.name, "node-id", "from default", "")
	f.StringSliceVar(&s.hosts, "join", nil, "")
	f.DurationVar(&s.after, "dead-node-after", time.Hour, "")
	f.BoolVar(&s.edge, "edge", false, "")
	return f
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFlagsOverrideEnvironmentAndFile(t *testing.T) {
	file := writeFile(t, "node-id: from file\njoin: [a, b]\ndead-node-after: 2h\n# a comment\nedge: true\n")
	for _, step := range []struct{ variable, flag, want string }{
		{"", "", "from file"},
		{"from environment", "", "from environment"},
		{"from environment", "from flag", "from flag"},
		{"", "from flag", "from flag"},
	} {
		var s testSettings
		f := s.flags()
		t.Setenv("ROLLCALL_NODE_ID", step.variable)
		if step.flag != "" {
			if err := f.Parse([]string{"--node-id", step.flag}); err != nil {
				t.Fatal(err)
			}
		}
		if err := applySettings(f, file); err != nil {
			t.Fatal(err)
		}
		if s.name != step.want || !slices.Equal(s.hosts, []string{"a", "b"}) || s.after != 2*time.Hour || !s.edge {
			t.Errorf("%+v gave %+v", step, s)
		}
	}
}

func TestKeysOfTheFileHaveUnderscoresOrHyphens(t *testing.T) {
	for _, text := range []string{"node_id: a\ndead_node_after: 2h\n", "node-id: a\ndead-node-after: 2h\n"} {
		var s testSettings
		if err := applySettings(s.flags(), writeFile(t, text)); err != nil || s.name != "a" || s.after != 2*time.Hour {
			t.Errorf("%q gave %+v, %v", text, s, err)
		}
	}
}

func TestEnvironmentListsHaveCommas(t *testing.T) {
	t.Setenv("ROLLCALL_JOIN", "n1,n2:7702")
	var s testSettings
	if err := applySettings(s.flags(), ""); err != nil || !slices.Equal(s.hosts, []string{"n1", "n2:7702"}) {
		t.Fatalf("got %q, %v", s.hosts, err)
	}
}

func TestWrongSettingsAreReported(t *testing.T) {
	for name, test := range map[string]struct{ file, variable, want string }{
		"unknown key":       {"node-id: a\nnode-di: b\n", "", `rollcall.yaml:2: unknown key "node-di"`},
		"not a setting":     {"config: other.yaml\n", "", `rollcall.yaml:1: unknown key "config"`},
		"twice":             {"edge: true\nedge: false\n", "", `rollcall.yaml:2: key "edge" is there twice`},
		"twice, two ways":   {"node_id: a\nnode-id: b\n", "", `rollcall.yaml:2: key "node-id" is there twice`},
		"wrong value":       {"dead-node-after: soon\n", "", "rollcall.yaml:1: invalid argument"},
		"nested":            {"join:\n  a: b\n", "", "rollcall.yaml:1: join: want a value or a list"},
		"null":              {"join:\n", "", "rollcall.yaml:1: join: want a value"},
		"not a mapping":     {"- a\n", "", "want lines of key: value"},
		"two documents":     {"node-id: a\n---\nnode-id: b\n", "", "a second YAML document begins with ---: want one"},
		"not YAML":          {"a: b: c\n", "", "read configuration"},
		"wrong environment": {"", "never", "environment variable ROLLCALL_DEAD_NODE_AFTER"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("ROLLCALL_DEAD_NODE_AFTER", test.variable)
			var s testSettings
			err := applySettings(s.flags(), writeFile(t, test.file))
			var exit *exitError
			if err == nil || !strings.Contains(err.Error(), test.want) || !errors.As(err, &exit) || exit.code != exitUsage {
				t.Fatalf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestYesAndNoAreUnderstood(t *testing.T) {
	for value, want := range map[string]bool{"yes": true, "on": true, "Yes": true, "true": true, "no": false, "off": false} {
		var s testSettings
		if err := applySettings(s.flags(), writeFile(t, "edge: "+value+"\n")); err != nil || s.edge != want {
			t.Errorf("edge: %s gave %v, %v", value, s.edge, err)
		}
	}
}

func TestDataDirMayBeginWithTheHomeDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	t.Setenv("HOME", home)
	s := nodeSettings{node: node.Config{DataDir: "~/data"}}
	if got := s.nodeConfig().DataDir; got != filepath.Join(home, "data") {
		t.Errorf("~/data is %s", got)
	}
	if err := os.MkdirAll("~/data", 0o700); err != nil {
		t.Fatal(err)
	}
	if got := s.nodeConfig().DataDir; got != "~/data" {
		t.Errorf("a directory of the name ~ is there, and the node uses %s", got)
	}
}

// TestCheckConfig checks that every setting is shown with the place where it was set.
func TestCheckConfig(t *testing.T) {
	t.Setenv("ROLLCALL_MAX_VOTERS", "3")
	file := writeFile(t, "# a comment\ndata-dir: /var/lib/rollcall\nprotection: [{service: web, threshold: 0.5}]\n")
	out, _ := runCLI(t, 0, "server", "--check-config", "--config", file, "--node-id", "n1")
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
	if _, errOut := runCLI(t, exitUsage, "server", "--check-config", "--max-voters", "2"); !strings.Contains(errOut, "max-voters 2") {
		t.Errorf("a wrong value is not named: %s", errOut)
	}
}

func TestEmptyFileSetsNothing(t *testing.T) {
	var s testSettings
	if err := applySettings(s.flags(), writeFile(t, "# nothing\n")); err != nil || s.name != "from default" {
		t.Fatalf("got %+v, %v", s, err)
	}
}

// readReference reads a page of the reference.
func readReference(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/" + name)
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
	settings, _, _ := strings.Cut(readReference(t, "configuration.md"), "\n## ")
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
	newServerCmd().Flags().VisitAll(func(f *pflag.Flag) {
		documented, ok := rows[f.Name]
		delete(rows, f.Name)
		switch {
		case !isSetting(f.Name):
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
		if newServerCmd().Flags().Lookup(m[1]) == nil {
			t.Errorf("limits.md names --%s, which the server does not know", m[1])
		}
	}
}

// FuzzSettings reads any file as the configuration of a server: it is refused with
// the code for wrong usage, or every value is one that its flag takes.
func FuzzSettings(f *testing.F) {
	f.Add([]byte("node_id: n1\njoin: [a, b]\nmin_ttl: 1s\n"))
	f.Add([]byte("protection:\n  - namespace: a\n    threshold: 0.5\n"))
	f.Add([]byte("a: &a [*a]\n"))
	path := filepath.Join(f.TempDir(), "rollcall.yaml")
	f.Fuzz(func(t *testing.T, text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		err := applySettings(newServerCmd().Flags(), path)
		if e, ok := errors.AsType[*exitError](err); err != nil && (!ok || e.code != exitUsage) {
			t.Errorf("refused with %v", err)
		}
	})
}

var someRules = []node.Protection{
	{NS: "default", Service: "web", Threshold: 0.3, MinPopulation: 20, MaxHold: 2 * time.Minute, Rate: 5},
	{NS: "acme", Threshold: 0.5, Window: 30 * time.Second},
}

func ruleFlags(rules *[]node.Protection) *pflag.FlagSet {
	f := pflag.NewFlagSet("test", pflag.ContinueOnError)
	f.Var(ruleList{rules}, "protection", "")
	f.StringSlice("join", nil, "")
	return f
}

func TestProtectionRulesFromFlagsVariablesAndFiles(t *testing.T) {
	const web, acme = "ns=default,service=web,threshold=0.3,min=20,max-hold=2m,rate=5", " namespace=acme, threshold=0.5, window=30s"
	for name, given := range map[string]struct {
		flags          []string
		variable, file string
	}{
		"flags":    {flags: []string{"--protection", web, "--protection", acme}},
		"one flag": {flags: []string{"--protection", web + ";" + acme}},
		"variable": {variable: web + ";" + acme},
		"file": {file: "protection:\n  - {namespace: default, service: web, threshold: 0.3, min_population: 20, max_hold: 2m, rate: 5}\n" +
			"  - namespace: acme\n    threshold: 0.5\n    window: 30s\n"},
		"text in the file": {file: "protection: \"" + web + ";" + acme + "\"\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("ROLLCALL_PROTECTION", given.variable)
			var rules []node.Protection
			f := ruleFlags(&rules)
			if err := f.Parse(given.flags); err != nil {
				t.Fatal(err)
			}
			if err := applySettings(f, writeFile(t, given.file)); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(rules, someRules) {
				t.Errorf("got %+v", rules)
			}
		})
	}
}

func TestWrongProtectionRulesAreReported(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"no value":       {"protection: web\n", `rollcall.yaml:1: invalid argument "web"`},
		"unknown key":    {"protection:\n  - {servcie: web}\n", "servcie: want one of namespace"},
		"not a number":   {"protection:\n  - {threshold: much}\n", "threshold: "},
		"not a duration": {"protection:\n  - {max_hold: 2}\n", "max_hold: "},
		"a list of text": {"protection: [web]\n", "protection: want a list of rules"},
		"nested":         {"protection:\n  - service: [web]\n", "protection: want a list of rules"},
		"nothing":        {"protection: []\n", "protection: want a list of rules"},
		"of other keys":  {"join:\n  - {a: b}\n", "join: want a value or a list"},
	} {
		t.Run(name, func(t *testing.T) {
			var rules []node.Protection
			err := applySettings(ruleFlags(&rules), writeFile(t, tt.file))
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

// TestEachLineOfTheLogNamesItsNode: the lines of several nodes are often read together.
func TestEachLineOfTheLogNamesItsNode(t *testing.T) {
	for format, want := range map[string]string{"text": " node=n1 ", "json": `"node":"n1"`} {
		var out strings.Builder
		s := nodeSettings{logLevel: "info", logFormat: format, node: node.Config{NodeID: "n1"}}
		log, err := s.newLogger(&out)
		if err != nil {
			t.Fatal(err)
		}
		log.With("part", "raft").Info("ready", "http", ":7700")
		if !strings.Contains(out.String(), want) {
			t.Errorf("logged %s", out.String())
		}
	}
}
