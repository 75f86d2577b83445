package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// Other programs have these verbs as subcommands, where rollcall has none.
var (
	listVerbs = []string{"list", "ls"}
	showVerbs = []string{"show", "get", "describe", "inspect", "info", "status"}
)

// readForms are the command lines that list the things of a command, and that show one of them.
type readForms struct{ list, show string }

// formsWithoutVerb has the commands after which people type a verb. Where no form shows a single
// thing, the list stands in.
var formsWithoutVerb = map[string]readForms{
	"alive":     {"alive", "alive SERVICE"},
	"services":  {"services", "alive SERVICE"},
	"lock":      {"locks", "locks NAME"},
	"locks":     {"locks", "locks NAME"},
	"owner":     {"owners", "owner OWNER"},
	"owners":    {"owners", "owner OWNER"},
	"incidents": {"incidents", "incidents ID"},
	"jobs":      {"jobs", "jobs show ID"},
	"mailbox":   {"mail usage", "mailbox ID"},
	"drain":     {list: "drains"},
	"drains":    {list: "drains"},
	"silence":   {list: "silence"},
	"expect":    {list: "expect"},
	"ban":       {list: "ban"},
}

// addVerbHints makes the commands of formsWithoutVerb name the right form after a verb.
func addVerbHints(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		if forms, ok := formsWithoutVerb[cmd.Name()]; ok {
			cmd.Args = withVerbHint(cmd.Args, forms)
		}
	}
}

// withVerbHint extends a check of arguments by a hint. It accepts the same arguments, because a
// lock or a service may be called list.
func withVerbHint(check cobra.PositionalArgs, forms readForms) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if len(args) == 0 || cmd.ArgsLenAtDash() >= 0 { // "locks -- list" says that list is a name
			return err
		}

		verb, form := args[0], forms.list
		if len(args) > 1 && forms.show != "" {
			form = forms.show
		}

		switch {
		case err == nil:
			if len(args) == 1 && slices.Contains(listVerbs, verb) { // status and info are too likely as names
				fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: %q is an argument here, not a command: did you mean rollcall %s?\n", verb, form)
			}
			return nil
		case slices.Contains(listVerbs, verb), slices.Contains(showVerbs, verb):
			return exit.Usagef("%w\nDid you mean rollcall %s?", err, form)
		}

		if meant := command.SuggestedFor(cmd, verb); len(meant) > 0 {
			return exit.Usagef("%w\nDid you mean %s %s?", err, cmd.CommandPath(), meant[0])
		}
		return err
	}
}
