package settings

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/node/config"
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

func TestFlagsOverrideEnvironmentAndFile(t *testing.T) {
	file := clitest.WriteFile(t, "node-id: from file\njoin: [a, b]\ndead-node-after: 2h\n# a comment\nedge: true\n")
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
		if err := apply(f, file); err != nil {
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
		if err := apply(s.flags(), clitest.WriteFile(t, text)); err != nil || s.name != "a" || s.after != 2*time.Hour {
			t.Errorf("%q gave %+v, %v", text, s, err)
		}
	}
}

func TestEnvironmentListsHaveCommas(t *testing.T) {
	t.Setenv("ROLLCALL_JOIN", "n1,n2:7702")
	var s testSettings
	if err := apply(s.flags(), ""); err != nil || !slices.Equal(s.hosts, []string{"n1", "n2:7702"}) {
		t.Fatalf("got %q, %v", s.hosts, err)
	}
}

func TestWrongSettingsAreReported(t *testing.T) {
	for name, test := range map[string]struct{ file, variable, want string }{
		"unknown key":       {"node-id: a\nnode-di: b\n", "", `rollcall.yaml:2: unknown key "node-di"`},
		"not a setting":     {"config: other.yaml\n", "", `rollcall.yaml:1: unknown key "config"`},
		"twice":             {"edge: true\nedge: false\n", "", `rollcall.yaml:2: key "edge" appears twice`},
		"twice, two ways":   {"node_id: a\nnode-id: b\n", "", `rollcall.yaml:2: key "node-id" appears twice`},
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
			err := apply(s.flags(), clitest.WriteFile(t, test.file))
			var exited *exit.Error
			if err == nil || !strings.Contains(err.Error(), test.want) || !errors.As(err, &exited) || exited.Code != exit.Usage {
				t.Fatalf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestYesAndNoAreUnderstood(t *testing.T) {
	for value, want := range map[string]bool{"yes": true, "on": true, "Yes": true, "true": true, "no": false, "off": false} {
		var s testSettings
		if err := apply(s.flags(), clitest.WriteFile(t, "edge: "+value+"\n")); err != nil || s.edge != want {
			t.Errorf("edge: %s gave %v, %v", value, s.edge, err)
		}
	}
}

func TestDataDirMayBeginWithTheHomeDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	t.Setenv("HOME", home)
	s := Server{Node: config.Config{DataDir: "~/data"}}
	if got := s.NodeConfig().DataDir; got != filepath.Join(home, "data") {
		t.Errorf("~/data is %s", got)
	}
	if err := os.MkdirAll("~/data", 0o700); err != nil {
		t.Fatal(err)
	}
	if got := s.NodeConfig().DataDir; got != "~/data" {
		t.Errorf("a directory of the name ~ is there, and the node uses %s", got)
	}
}

func TestEmptyFileSetsNothing(t *testing.T) {
	var s testSettings
	if err := apply(s.flags(), clitest.WriteFile(t, "# nothing\n")); err != nil || s.name != "from default" {
		t.Fatalf("got %+v, %v", s, err)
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
		err := apply(new(Server).flags(), path)
		if e, ok := errors.AsType[*exit.Error](err); err != nil && (!ok || e.Code != exit.Usage) {
			t.Errorf("refused with %v", err)
		}
	})
}

var someRules = []config.Protection{
	{NS: "default", Service: "web", Threshold: 0.3, MinPopulation: 20, MaxHold: 2 * time.Minute, Rate: 5, Fallback: true},
	{NS: "acme", Threshold: 0.5, Window: 30 * time.Second},
}

func ruleFlags(rules *[]config.Protection) *pflag.FlagSet {
	f := pflag.NewFlagSet("test", pflag.ContinueOnError)
	f.Var(ruleList{rules}, "protection", "")
	f.StringSlice("join", nil, "")
	return f
}

func TestProtectionRulesFromFlagsVariablesAndFiles(t *testing.T) {
	const web, acme = "ns=default,service=web,threshold=0.3,min=20,max-hold=2m,rate=5,fallback=true", " namespace=acme, threshold=0.5, window=30s"
	for name, given := range map[string]struct {
		flags          []string
		variable, file string
	}{
		"flags":    {flags: []string{"--protection", web, "--protection", acme}},
		"one flag": {flags: []string{"--protection", web + ";" + acme}},
		"variable": {variable: web + ";" + acme},
		"file": {file: "protection:\n  - {namespace: default, service: web, threshold: 0.3, min_population: 20, max_hold: 2m, rate: 5, fallback: true}\n" +
			"  - namespace: acme\n    threshold: 0.5\n    window: 30s\n"},
		"text in the file": {file: "protection: \"" + web + ";" + acme + "\"\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("ROLLCALL_PROTECTION", given.variable)
			var rules []config.Protection
			f := ruleFlags(&rules)
			if err := f.Parse(given.flags); err != nil {
				t.Fatal(err)
			}
			if err := apply(f, clitest.WriteFile(t, given.file)); err != nil {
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
		"not a boolean":  {"protection:\n  - {fallback: maybe}\n", "fallback: want true or false"},
		"not a duration": {"protection:\n  - {max_hold: 2}\n", "max_hold: "},
		"a list of text": {"protection: [web]\n", "protection: want a list of rules"},
		"nested":         {"protection:\n  - service: [web]\n", "protection: want a list of rules"},
		"nothing":        {"protection: []\n", "protection: want a list of rules"},
		"of other keys":  {"join:\n  - {a: b}\n", "join: want a value or a list"},
	} {
		t.Run(name, func(t *testing.T) {
			var rules []config.Protection
			err := apply(ruleFlags(&rules), clitest.WriteFile(t, tt.file))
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
		s := Server{logLevel: "info", logFormat: format, Node: config.Config{NodeID: "n1"}}
		log, err := s.NewLogger(&out)
		if err != nil {
			t.Fatal(err)
		}
		log.With("part", "raft").Info("ready", "http", ":7700")
		if !strings.Contains(out.String(), want) {
			t.Errorf("logged %s", out.String())
		}
	}
}
