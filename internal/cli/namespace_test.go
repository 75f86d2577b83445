package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
)

func TestOneNamespaceScriptHasAllCommands(t *testing.T) {
	script, err := os.ReadFile("testdata/secured/require/onenamespace.txtar")
	if err != nil {
		t.Fatal(err)
	}
	// The agent has its own script, and benchmarks take long. The others send no request in a namespace.
	exempt := []string{"agent", "healthcheck", "token create", "cluster backup", "cluster raise-rules", "cluster remove", "cluster restore", "cluster transfer"}

	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		name := command.Name(cmd)
		tested := regexp.MustCompile(`(?m)^([0-9|]+|.*exec rollcall) ` + name + `( |$)`).Match(script)
		if cmd.Flags().Lookup("ns") != nil && !tested && !slices.Contains(exempt, name) && !strings.HasPrefix(name, "bench") {
			t.Errorf("add rollcall %s to onenamespace.txtar", name)
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(NewRoot("dev"))
}
