package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

// unknownCommandError returns the error for a word that is no subcommand of cmd. Meaning counts
// before spelling: rm is closer to run, but means leave.
func unknownCommandError(cmd *cobra.Command, word string) error {
	meant := SuggestedFor(cmd, word)
	if len(meant) == 0 {
		cmd.SuggestionsMinimumDistance = 2
		meant = cmd.SuggestionsFor(word)
	}

	if len(meant) == 0 {
		return exit.Usagef("unknown command %q; see %s --help", word, cmd.CommandPath())
	}
	return exit.Usagef("unknown command %q: did you mean %s?", word, strings.Join(meant, " or "))
}

// SuggestedFor returns the subcommands of cmd that have word in SuggestFor. If there are none, it
// looks further down, and returns paths such as "cluster status".
func SuggestedFor(cmd *cobra.Command, word string) []string {
	var direct, deeper []string
	for _, sub := range cmd.Commands() {
		if slices.Contains(sub.SuggestFor, strings.ToLower(word)) {
			direct = append(direct, sub.Name())
		}
		for _, path := range SuggestedFor(sub, word) {
			deeper = append(deeper, sub.Name()+" "+path)
		}
	}

	if len(direct) > 0 {
		return direct
	}
	return deeper
}
