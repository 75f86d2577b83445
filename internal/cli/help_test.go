package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
)

// allCommands returns the visible commands by name, including those that cobra adds.
func allCommands() map[string]*cobra.Command {
	root := NewRoot("test")
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	all := map[string]*cobra.Command{}
	for queue := []*cobra.Command{root}; len(queue) > 0; queue = queue[1:] {
		if cmd := queue[0]; !cmd.Hidden {
			cmd.InitDefaultHelpFlag()
			all[command.Name(cmd)] = cmd
			queue = append(queue, cmd.Commands()...)
		}
	}
	return all
}

func helpOf(t *testing.T, cmd *cobra.Command) string {
	t.Helper()
	var out, errOut strings.Builder
	if code := Run("test", strings.Fields(cmd.CommandPath() + " --help")[1:], &out, &errOut); code != 0 || errOut.Len() > 0 {
		t.Fatalf("%s --help: exit code %d: %s", cmd.CommandPath(), code, &errOut)
	}
	return out.String()
}

func TestHelpListsEveryCommandAndFlagOnce(t *testing.T) {
	server := allCommands()["server"]
	for name, cmd := range allCommands() {
		help := helpOf(t, cmd)
		expectOnce := func(line string) {
			if n := len(regexp.MustCompile(`(?m)^ +`+line).FindAllString(help, -1)); n != 1 {
				t.Errorf("%s --help has %d lines like %q", name, n, line)
			}
		}
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				expectOnce(sub.Name() + " +" + regexp.QuoteMeta(sub.Short))
			}
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			describedByServer := name == "dev" && server.Flag(f.Name) != nil
			if !f.Hidden && !describedByServer {
				expectOnce(`(-\w, )?--` + f.Name + `( \S+)?  `)
			}
		})
		if !strings.Contains(help, "\n  "+cmd.CommandPath()) || !strings.Contains(help, cmd.Example) {
			t.Errorf("%s --help lacks its usage or its examples:\n%s", name, help)
		}
	}
}

func TestHelpLeavesNothingUngrouped(t *testing.T) {
	all := allCommands()
	if first := groupCommands(all["rollcall"])[0]; first.title != commandTopics[0].title {
		t.Errorf("add these commands to commandTopics in help_topics.go: %s", first.names)
	}
	for name, cmd := range all {
		first := groupFlags(cmd)[0]
		needsTopics := flagTopics[name] != nil || len(strings.Fields(first.names)) > 10
		if needsTopics && first.title != commonFlags {
			t.Errorf("add these flags to flagTopics[%q] in help_topics.go, the common ones first: %s", name, first.names)
		}
	}
}

func TestHelpTopicsNameOnlyWhatExists(t *testing.T) {
	all := allCommands()
	for _, topic := range commandTopics {
		for name := range strings.FieldsSeq(topic.names) {
			if all[name] == nil {
				t.Errorf("commandTopics has the unknown command %s", name)
			}
		}
	}
	known := map[topic]bool{} // commands that share a topic need not all have each of its flags
	for name, topics := range flagTopics {
		if all[name] == nil {
			t.Fatalf("flagTopics has the unknown command %s", name)
		}
		for _, topic := range topics {
			complete := true
			for flag := range strings.FieldsSeq(topic.names) {
				complete = complete && all[name].Flag(flag) != nil
			}
			known[topic] = known[topic] || complete
		}
	}
	for topic, ok := range known {
		if !ok {
			t.Errorf("flagTopics has an unknown flag among: %s", topic.names)
		}
	}
}

func TestHelpOfDevFitsOnAScreen(t *testing.T) {
	screen := helpOf(t, allCommands()["dev"])
	if strings.Count(screen, "\n") > 24 || !strings.Contains(screen, "rollcall server --help") {
		t.Errorf("want at most 24 lines that refer to the other settings:\n%s", screen)
	}
	for _, flag := range []string{"demo", "http-addr", "data-dir", "notify", "allowed-origins"} {
		if !strings.Contains(screen, "  --"+flag+" ") {
			t.Errorf("the first screen lacks --%s:\n%s", flag, screen)
		}
	}
}
