package incidents

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/agent/servicefile"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/settings"
)

// fileKind is a kind of YAML file with a list of items, each with a text and a switch.
type fileKind struct {
	list, item string // the top-level key, and a key and value that an item needs
	text, flag string // the keys of the text and of the switch
	read       func(path string) (text string, flag bool, err error)
}

var fileKinds = []fileKind{
	{"notify", "slack: http://hook", "service", "by-severity", readReceiver},
	{"expectations", "job: backup", "service", "await_retry", readExpectation},
	{"services", "name: web", "id", "enable_tag_override", readService},
}

func readReceiver(path string) (text string, flag bool, err error) {
	var s settings.Server
	var cmd cobra.Command
	s.AddFlags(&cmd)
	if err := cmd.Flags().Set("config", path); err != nil {
		return "", false, err
	}
	if err := cmd.PreRunE(&cmd, nil); err != nil {
		return "", false, err
	}

	values := map[string]string{}
	for _, pair := range s.Node.Notify[0] {
		values[pair[0]] += pair[1]
	}
	return values["service"], values["by-severity"] == "true", nil
}

func readExpectation(path string) (text string, flag bool, err error) {
	list, _, err := readFile(path, nil)
	if err != nil {
		return "", false, err
	}
	return list[0].Service, list[0].AwaitRetry, nil
}

func readService(path string) (text string, flag bool, err error) {
	contents, err := servicefile.Read(path)
	if err != nil {
		return "", false, err
	}

	var service struct {
		ID       string `json:"id"`
		Override bool   `json:"enable_tag_override"`
	}
	err = json.Unmarshal(contents.Services[0].Body, &service)
	return service.ID, service.Override, err
}

func TestAllFilesHaveOneDialect(t *testing.T) {
	const head = "LIST:\n- ITEM\n"
	cases := map[string]string{
		"x-name: &name web\n" + head + "  TEXT: *name":                     "web false",
		"x-item: &item {ITEM, TEXT: web}\nLIST: [*item]":                   "web false",
		"x-all: &all [{ITEM, TEXT: web}]\nLIST: *all":                      "web false",
		"x-a: &a {TEXT: a, FLAG: on}\n" + head + "  TEXT: b\n  <<: *a":     "b true",
		"x-a: &a {TEXT: a}\nx-b: &b {TEXT: b}\n" + head + "  <<: [*a, *b]": "a false",
		"x-a: &a {TEXT: a, FLAG: on}\n" + head + "  <<: *a\n  TEXT: ~":     " true",
		"%YAML 1.1\n---\n" + head + "  TEXT: web # a comment\n...\n---\n":  "web false",
		head + `  TEXT: "null"`:                                            "null false",
		head + "  TEXT: @file":                                             `3: put the value in quotes, as in "@..."`,
		head + "\tTEXT: web":                                               "3: indent with spaces",
		head + "  TEXT: *password":                                         "3: an alias has no anchor",
	}
	for _, text := range []string{"0123", "0x1F", "1e3", "1.10", "1_000", "12:30", ".inf", "no", "on", "True", "2026-01-01", "2026-01-01T10:00:00Z"} {
		cases[head+"  TEXT: "+text] = text + " false"
	}
	for _, null := range []string{"~", "null", "Null", "NULL"} {
		cases[head+"  TEXT: "+null+"\n  FLAG: "+null] = " false"
	}
	for on, off := range map[string]string{"true": "false", "True": "False", "TRUE": "FALSE", "yes": "No", "On": "off", "y": "n", "1": "0", `"true"`: `'false'`} {
		cases[head+"  FLAG: "+on], cases[head+"  FLAG: "+off] = " true", " false"
	}

	for _, kind := range fileKinds {
		keys := strings.NewReplacer("LIST", kind.list, "ITEM", kind.item, "TEXT", kind.text, "FLAG", kind.flag)
		for form, want := range cases {
			content := keys.Replace(form)
			for _, saved := range []string{content, "\ufeff" + strings.ReplaceAll(content, "\n", "\r\n"), clitest.AsPowerShellSaves(content)} {
				path := clitest.WriteFile(t, saved)
				text, flag, err := kind.read(path)
				isRight := fmt.Sprint(text, " ", flag) == want
				if err != nil {
					isRight = strings.Contains(err.Error(), path) && strings.Contains(err.Error(), want)
				}
				if !isRight {
					t.Errorf("%q: got %q, %t, %v; want %s", saved, text, flag, err, want)
				}
			}
		}
	}
}
