package mail

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

func newDeadCmd() *cobra.Command {
	var c mailboxCommand
	return c.Bind(&cobra.Command{
		Use:   "dead ID",
		Short: "List the dead letters: failed messages that are not retried",
		Long: `List the dead letters of a mailbox: messages that a reader gave up, that failed until their TTL or their attempts
were used up, or that expired behind such a message. A dead letter runs again only if you requeue it.`,
		Example: "  rollcall mailbox dead web-1\n  rollcall mailbox requeue web-1 --all\n  rollcall mailbox discard web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
	}, c.listDeadLetters)
}

func (c *mailboxCommand) listDeadLetters(cmd *cobra.Command, r *command.Client, args []string) error {
	list, err := fetchMessages(cmd.Context(), r, mailboxPath(args[0], "/dead"), url.Values{})
	if err != nil {
		return err
	}

	return c.Print(cmd.OutOrStdout(), list.result(), func(w io.Writer, wide bool) error {
		t := render.NewWideTable(w, wide, "ID", "OFFSET", "ENQUEUED", "FROM", "NACKS", "LAST REASON", "BODY")
		for _, m := range list.Messages {
			t.AddRow(m.ID, fmt.Sprint(m.Offset), render.Time(m.EnqueuedAt), m.From, fmt.Sprint(m.Attempts), m.Reason, bodyText(&m))
		}
		return t.Print()
	})
}

// letterSelection holds the flag --all of a command that takes ID MESSAGE... or ID --all.
type letterSelection struct{ all bool }

// AddFlags adds --all, and the check of the arguments.
func (s *letterSelection) AddFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.all, "all", false, "all dead letters that the mailbox has when the command starts, instead of MESSAGE")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if s.all {
			return command.RequireArgs(1, 1, "ID and no MESSAGE with --all")(cmd, args)
		}
		return command.RequireArgs(2, math.MaxInt, "ID MESSAGE... or ID --all")(cmd, args)
	}
}

// selectLetters returns the ids of the dead letters that args select, in the order of their offsets. It fails if a
// named message is no dead letter. The list is complete before any work starts, so a reader that keeps
// giving up messages cannot keep a command running.
func (s *letterSelection) selectLetters(ctx context.Context, r *command.Client, ns string, args []string) ([]string, error) {
	id, named := args[0], args[1:]
	list, err := fetchMessages(ctx, r, mailboxPath(id, "/dead"), url.Values{"consistency": {"linearizable"}})
	if err != nil {
		return nil, err
	}

	missing := make(map[string]bool, len(named))
	for _, message := range named {
		missing[strings.ToLower(message)] = true
	}

	var selected []string
	for _, m := range list.Messages {
		if s.all || missing[m.ID] {
			selected = append(selected, m.ID)
			delete(missing, m.ID)
		}
	}

	if len(missing) > 0 {
		names := render.Printable(command.JoinSome(slices.Sorted(maps.Keys(missing))))
		return nil, exit.NotAlivef("nothing was done, because %s has no dead letter %s: see %s", id, names, deadCommand(ns, id))
	}
	return selected, nil
}
