package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Other programs have these verbs as subcommands, where rollcall has none.
var (
	listVerbs = []string{"list", "ls"}
	showVerbs = []string{"show", "get", "describe", "inspect", "info", "status"}
	dropVerbs = []string{"forget", "retire", "delete", "remove", "rm"}
)

// verbForms are the command lines that list the things of a command, and that show or drop one of them.
type verbForms struct{ list, show, drop string }

// formsWithoutVerb has the commands after which people type a verb. Where no form shows a single
// thing, the list stands in.
var formsWithoutVerb = map[string]verbForms{
	"alive":     {list: "alive", show: "alive SERVICE"},
	"services":  {list: "services", show: "alive SERVICE"},
	"lock":      {list: "locks", show: "locks NAME"},
	"locks":     {list: "locks", show: "locks NAME"},
	"owner":     {list: "owners", show: "owner OWNER", drop: "forget OWNER"},
	"owners":    {list: "owners", show: "owner OWNER", drop: "forget OWNER"},
	"incidents": {list: "incidents", show: "incidents ID"},
	"jobs":      {list: "jobs", show: "jobs show ID"},
	"mailbox":   {list: "mail usage", show: "mailbox ID"},
	"drain":     {list: "drains"},
	"drains":    {list: "drains"},
	"silence":   {list: "silence"},
	"expect":    {list: "expect"},
	"ban":       {list: "ban"},
}

// formsForName has the commands that take no name, each with the command that shows the thing of a name.
var formsForName = map[string]string{"jobs": "jobs show", "services": "status service", "owners": "owner"}

// failOnList has the commands that list without an argument, and fail with the argument "list". The exit
// code 3 of alive and owner is a result instead.
var failOnList = []string{"incidents", "silence", "expect"}

// addVerbHints makes the commands of formsWithoutVerb name the right form after a verb.
func addVerbHints(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		if forms, ok := formsWithoutVerb[cmd.Name()]; ok {
			cmd.Args = withVerbHint(cmd.Args, forms)
		}
		if slices.Contains(failOnList, cmd.Name()) {
			cmd.RunE = withListHint(cmd.RunE)
		}
	}
}

// withVerbHint extends a check of arguments by a hint. It accepts the same arguments, because a
// lock or a service may be called list.
func withVerbHint(check cobra.PositionalArgs, forms verbForms) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if len(args) == 0 || cmd.ArgsLenAtDash() >= 0 { // "locks -- list" says that list is a name
			return err
		}

		verb, form := args[0], forms.list
		if len(args) > 1 && forms.show != "" {
			form = forms.show
		}

		drops := forms.drop != "" && slices.Contains(dropVerbs, verb)
		if drops {
			form = forms.drop
		}

		switch {
		case err == nil:
			if drops || len(args) == 1 && slices.Contains(listVerbs, verb) { // status and info are too likely as names
				command.HintLine(cmd, "%q is an argument here, not a command: did you mean rollcall %s?", verb, form)
			}
			return nil
		case drops, slices.Contains(listVerbs, verb), slices.Contains(showVerbs, verb):
			return exit.Usagef("%w\nDid you mean rollcall %s?", err, form)
		}

		if hint := hintAtArguments(cmd, args); hint != "" {
			return exit.Usagef("%w\n%s", err, hint)
		}
		return err
	}
}

// hintAtArguments returns a sentence about arguments that a command has refused, or "".
func hintAtArguments(cmd *cobra.Command, args []string) string {
	word := args[0]
	if meant := command.SuggestedFor(cmd, word); len(meant) > 0 {
		return "Did you mean " + cmd.CommandPath() + " " + meant[0] + "?"
	}

	form := formsForName[cmd.Name()]
	advice := adviceFor(word)
	switch {
	case len(args) == 1 && form != "" && word != "":
		ns := command.NSFlag(cmd.Flag("ns").Value.String())
		return render.Printable("Did you mean rollcall " + form + " " + command.ShellWord(word) + ns + "?")
	case len(args) > 1 && cmd.HasSubCommands() && advice != "": // as in "incidents ack 12"
		return strings.ToUpper(advice[:1]) + advice[1:] + "."
	}
	return ""
}

// runFunc is the body of a command.
type runFunc = func(*cobra.Command, []string) error

// withListHint adds the form that lists to the error message of a command that has taken "list" for a name.
// A terminal has got the hint of withVerbHint instead.
func withListHint(run runFunc) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		meantList := len(args) == 1 && slices.Contains(listVerbs, args[0]) && cmd.ArgsLenAtDash() < 0
		if !meantList || command.ShowsHints(cmd) {
			return err
		}

		if code := exit.Code(err); code == exit.Usage || code == exit.NotAlive {
			return exit.WithCode(code, fmt.Errorf("%w\nDid you mean %s?", err, cmd.CommandPath()))
		}
		return err
	}
}
