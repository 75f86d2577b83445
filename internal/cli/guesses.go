package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

const adviceWatchURL = "to watch a URL, a port or a machine, see rollcall agent --help"

// guesses has advice for the words of other programs, separated by spaces. If the name of one command
// is advice enough, the word belongs in that command's SuggestFor.
var guesses = []struct{ words, advice string }{
	{
		"monitor monitors check checks probe probes uptime endpoint endpoints",
		adviceWatchURL + "; for the results, use rollcall status",
	},
	{
		"cron crontab cronjob cronjobs job schedule",
		"to watch a cron job, see rollcall ping --help; to list the jobs, use rollcall jobs",
	},
	{
		"maintenance maint downtime",
		"to hold back alerts, use rollcall silence NAME --for 2h; to stop traffic, use rollcall drain ID",
	},
	{
		"ack acknowledge",
		"to hold back an incident's alerts, use rollcall silence NAME --for 2h; to end it, use rollcall incidents dismiss ID; " +
			"for a message, use rollcall mailbox ack ID",
	},
	{
		"pause resume unpause",
		"for a cron job, use rollcall jobs pause ID or rollcall jobs resume ID; for other alerts, see rollcall silence --help",
	},
	{
		"alert alerting notify notification notifications receiver receivers integrations",
		"to send alerts, use rollcall server --notify slack=URL; for the receivers, use rollcall status; for the alerts, use rollcall incidents",
	},
	{
		"machine machines host hosts agents nodes",
		"to list your machines, use rollcall status machines; for the cluster's own nodes, use rollcall cluster status",
	},
	{
		"backup restore snapshot",
		"for the cluster's data, see rollcall cluster backup --help and rollcall cluster restore --help",
	},
	{
		"log logs",
		"for the events of an id, use rollcall history ID; for the output of a cron job, use rollcall jobs show ID",
	},
	{
		"config validate",
		"to validate a file, use rollcall server --check-config or rollcall agent --check-config",
	},
	{
		"reload",
		"for an agent, use rollcall agent --reload; a node reloads its file on SIGHUP",
	},
}

// takenForMonitors has the commands to which people give a URL that they want to have watched.
var takenForMonitors = []string{"watch", "ping", "expect", "register", "healthcheck"}

// adviceFor returns the advice for a word, or "".
func adviceFor(word string) string {
	for _, guess := range guesses {
		if slices.Contains(strings.Fields(guess.words), strings.ToLower(word)) {
			return guess.advice
		}
	}
	return ""
}

// addGuessHints makes the root advise on guesses, and the commands of takenForMonitors on a URL.
func addGuessHints(root *cobra.Command) {
	root.Args = withAdvice(root.Args)

	for _, cmd := range root.Commands() {
		if slices.Contains(takenForMonitors, cmd.Name()) {
			cmd.Args = withURLHint(cmd.Args)
		}
	}
}

// withAdvice extends the check that refuses an unknown command.
func withAdvice(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && adviceFor(args[0]) != "" {
			return exit.Usagef("unknown command %q: %s", args[0], adviceFor(args[0]))
		}
		if len(args) > 1 && isWebURL(args[1]) { // as in "add https://example.com"
			return exit.Usagef("unknown command %q: %s", args[0], adviceWatchURL)
		}
		return check(cmd, args)
	}
}

// withURLHint extends a check of arguments by a hint. It accepts the same arguments.
func withURLHint(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		own := args
		if dash := cmd.ArgsLenAtDash(); dash >= 0 { // the others belong to CMD
			own = args[:dash]
		}

		if slices.ContainsFunc(own, isWebURL) {
			command.HintLine(cmd, adviceWatchURL)
		}
		return check(cmd, args)
	}
}

func isWebURL(text string) bool {
	return strings.HasPrefix(text, "http://") || strings.HasPrefix(text, "https://")
}
