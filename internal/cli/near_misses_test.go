package cli

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// checkForm fails unless a command line without "rollcall" names a command, with arguments that it takes.
func checkForm(t *testing.T, form string) {
	t.Helper()
	cmd, args, err := NewRoot("test").Find(strings.Fields(form))
	if err == nil {
		err = cmd.ValidateArgs(args)
	}
	if err != nil {
		t.Errorf("rollcall %s: %v", form, err)
	}
}

func TestWordOfAnotherProgramNamesTheCommand(t *testing.T) {
	for line, meant := range map[string]string{
		"deregister web-1":         "evict or leave",
		"rm web-1":                 "evict or leave",
		"rm web-1 --ns shop":       "evict or leave",
		"members":                  "cluster status",
		"--json members":           "cluster status",
		"members -o json":          "cluster status",
		"cluster members":          "status",
		"cluster rm n2":            "remove",
		"describe web-1":           "status or why",
		"leases":                   "alive",
		"renew web-1":              "heartbeat",
		"token delete 0123456789a": "revoke",
	} {
		out, said := rollcall.Run(t, exit.Usage, strings.Fields(line)...)
		if out != "" || !strings.HasSuffix(said, ": did you mean "+meant+"?\n") {
			t.Errorf("%s: stdout %q, stderr %q, want %s", line, out, said, meant)
		}
	}
}

func TestVerbAfterACommandNamesAFormThatExists(t *testing.T) {
	clitest.StartFake(t, nil)
	for name, forms := range formsWithoutVerb {
		checkForm(t, forms.list)
		checkForm(t, forms.show)
		checkForm(t, forms.drop)

		var out, said bytes.Buffer
		rollcall.Exec([]string{name, "list"}, &out, clitest.Terminal(t, &said))
		if !strings.Contains(said.String(), " you mean rollcall "+forms.list+"?\n") {
			t.Errorf("%s list: %q", name, &said)
		}
	}

	for line, form := range map[string]string{
		"services ls":          "services",
		"alive list web":       "alive SERVICE",
		"locks describe job":   "locks NAME",
		"lock status job":      "locks NAME",
		"jobs describe backup": "jobs show ID",
		"jobs rm backup":       "jobs retire",
		"owners rm valve-7":    "forget OWNER",
		"drains show web-1":    "drains",
	} {
		if _, said := rollcall.Run(t, exit.Usage, strings.Fields(line)...); !strings.HasSuffix(said, "\nDid you mean rollcall "+form+"?\n") {
			t.Errorf("%s: %q, want %s", line, said, form)
		}
	}
}

func TestFlagAliasesExistWhereTheirFlagsDo(t *testing.T) {
	for name, cmd := range allCommands() {
		if cmd.Flag("namespace") != cmd.Flag("ns") {
			t.Errorf("%s: --namespace is not --ns", name)
		}
		if cmd.Flag("output") == nil {
			continue
		}

		// Parsing is enough here; testdata/script/nearmiss.txtar shows the effect.
		words := strings.Fields(name)
		for i := range len(words) + 1 {
			found, flags, _ := NewRoot("test").Find(slices.Insert(slices.Clone(words), i, "--json"))
			if found.CommandPath() != cmd.CommandPath() || found.ParseFlags(flags) != nil || !found.Flag("json").Changed {
				t.Errorf("%s does not get --json at position %d", name, i)
			}
		}
	}
}
