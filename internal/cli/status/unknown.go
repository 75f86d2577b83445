package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// unknownName returns the error for a name that no thing has, with what the user may have meant.
func (c *statusCommand) unknownName(cmd *cobra.Command, r *command.Client, kind, name string, cluster clusterState) error {
	ctx := cmd.Context()
	hints := slices.DeleteFunc([]string{c.hintAtNamesakes(ctx, r, name), c.hintAtMail(ctx, r, name)}, func(hint string) bool { return hint == "" })
	if line := commandCalled(cmd.Root(), name); line != "" && kind == "" {
		hints = append(hints, command.DidYouMean([]string{"rollcall " + line}))
	}
	if len(hints) == 0 {
		hints = append(hints, cmp.Or(c.hintAtNearNames(ctx, r, kind, name),
			fmt.Sprintf("rollcall status %s%s lists what there is.", thing.Plural(cmp.Or(kind, thing.Service)), command.NSFlag(c.Namespace()))))
	}

	first := fmt.Sprintf("no %s in %s is called %q", cmp.Or(kind, "thing"), c.place(), name)
	err := errors.New(strings.TrimSpace(string(joinLines(append([]string{first}, hints...)))))
	if !cluster.Quorum { // the node may merely not have heard of it
		return exit.WithCode(exit.NoQuorum, err)
	}
	return exit.WithCode(exit.NotAlive, err)
}

// overviews has the command lines that give an overview, for the words that are no such command by themselves.
var overviews = map[string]string{
	"cluster": "cluster status", "mail": "mail usage", "alerts": "incidents", "silences": "silence", "expectations": "expect",
	"checks": "status services", "monitors": "status services", "hosts": "status machines", "cron": "jobs",
}

// commandCalled returns the command line that a word stands for, or "".
func commandCalled(root *cobra.Command, word string) string {
	if line := overviews[word]; line != "" {
		return line
	}
	if slices.ContainsFunc(root.Commands(), func(sub *cobra.Command) bool { return sub.Name() == word && !sub.Hidden }) {
		return word
	}
	return ""
}

// hintAtNamesakes names the things of other kinds or in other namespaces that have a name.
func (c *statusCommand) hintAtNamesakes(ctx context.Context, r *command.Client, name string) string {
	found, _ := r.Namesakes(ctx, c.Namespace(), name)
	return command.DidYouMean(found)
}

func (c *statusCommand) hintAtMail(ctx context.Context, r *command.Client, name string) string {
	if box := tryGet[wire.Mailbox](ctx, r, wire.PathMailboxes+"/"+url.PathEscape(name), inNamespace(c.Namespace())); box.Pending+box.Dead > 0 {
		return "Its mailbox has " + describeMailbox(c.Namespace(), wire.ThingMailbox{ID: name, Pending: box.Pending, Dead: box.Dead}) + "."
	}

	query := url.Values{"ns": {c.Namespace()}, "kind": {thing.Person}, "name": {name}}
	if owner := tryGet[wire.Description](ctx, r, wire.PathDescribe, query); owner.Waiting > 0 {
		return fmt.Sprintf("An owner of that name has %s (%s).", words.Count(owner.Waiting, "waiting message"), suggest("mail list", name, c.Namespace()))
	}
	return ""
}

// hintAtNearNames searches for the name, and then for each half of it, because a typo leaves one half intact.
func (c *statusCommand) hintAtNearNames(ctx context.Context, r *command.Client, kind, name string) string {
	texts := []string{name}
	if runes := []rune(name); len(runes) >= 4 {
		texts = append(texts, string(runes[:len(runes)/2]), string(runes[len(runes)/2:]))
	}

	for _, text := range texts {
		query := c.scope(kind)
		query.Set("q", text)
		things := tryGet[wire.Things](ctx, r, wire.PathThings, query).Things
		things = slices.DeleteFunc(things, func(t wire.Thing) bool { return !isNear(name, t.Name) })

		distance := func(t wire.Thing) int { return max(len(t.Name)-len(name), len(name)-len(t.Name)) }
		slices.SortStableFunc(things, func(a, b wire.Thing) int { return cmp.Compare(distance(a), distance(b)) })

		var found []string
		for _, t := range things[:min(len(things), command.MaxSuggestions)] {
			found = append(found, t.Kind+" "+c.qualify(t.NS, t.Name))
		}
		if len(found) > 0 {
			return command.DidYouMean(found)
		}
	}
	return ""
}

// isNear reports whether a name contains what was typed, or differs from it by a typo for every four characters.
func isNear(typed, name string) bool {
	typed, name = strings.ToLower(typed), strings.ToLower(name)
	return strings.Contains(name, typed) || countTypos([]rune(typed), []rune(name)) <= max(1, len(typed)/4)
}

// countTypos returns how many characters must be added, dropped, replaced or swapped to turn a into b.
func countTypos(a, b []rune) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
