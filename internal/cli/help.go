package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
)

// A topic is a heading in the help, and the names of its commands or flags, separated by spaces.
type topic struct{ title, names string }

// printUsage replaces cobra's usage text, which cannot group flags and sorts commands by name.
func printUsage(cmd *cobra.Command) error {
	var text strings.Builder
	text.WriteString("Usage:\n")
	if cmd.Runnable() {
		fmt.Fprintf(&text, "  %s\n", cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "  %s [command]\n", cmd.CommandPath())
	}
	if cmd.HasExample() {
		fmt.Fprintf(&text, "\nExamples:\n%s\n", cmd.Example)
	}
	for _, t := range groupCommands(cmd) {
		fmt.Fprintf(&text, "\n%s:\n", t.title)
		for name := range strings.FieldsSeq(t.names) {
			sub, _, _ := cmd.Find([]string{name})
			fmt.Fprintf(&text, "  %-*s %s\n", sub.NamePadding(), name, sub.Short)
		}
	}
	flagGroups, footer := groupFlags(cmd), ""
	if command.Name(cmd) == "dev" { // a newcomer's first help fits on one screen
		flagGroups, footer = flagGroups[:1], "rollcall dev also takes the settings that \"rollcall server --help\" lists.\n"
	}
	for _, t := range flagGroups {
		var flags pflag.FlagSet // its zero value keeps the order
		for name := range strings.FieldsSeq(t.names) {
			flags.AddFlag(cmd.Flag(name))
		}
		fmt.Fprintf(&text, "\n%s:\n%s", t.title, flags.FlagUsages())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "\nUse \"%s [command] --help\" for more information about a command.\n", cmd.CommandPath())
	}
	_, err := fmt.Fprint(cmd.OutOrStderr(), text.String(), footer)
	return err
}

func groupCommands(cmd *cobra.Command) []topic {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() || sub.Name() == "help" {
			names = append(names, sub.Name())
		}
	}
	if cmd.HasParent() {
		return group(names, nil, "Available Commands")
	}
	return group(names, commandTopics, "Available Commands")
}

func groupFlags(cmd *cobra.Command) []topic {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	topics := flagTopics[command.Name(cmd)]
	if topics != nil || cmd.Flag("addr") != nil {
		topics = slices.Concat(topics, sharedTopics)
	}
	return group(names, topics, "Flags")
}

// group puts each name under the first topic that lists it, and leaves out empty topics.
// Names without a topic come first, under restTitle.
func group(names []string, topics []topic, restTitle string) []topic {
	var groups []topic
	rest := slices.Clone(names)
	for _, t := range topics {
		var found []string
		for name := range strings.FieldsSeq(t.names) {
			if i := slices.Index(rest, name); i >= 0 {
				found, rest = append(found, name), slices.Delete(rest, i, i+1)
			}
		}
		groups = append(groups, topic{t.title, strings.Join(found, " ")})
	}
	groups = slices.Insert(groups, 0, topic{restTitle, strings.Join(rest, " ")})
	return slices.DeleteFunc(groups, func(t topic) bool { return t.names == "" })
}
