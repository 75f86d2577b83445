package mail

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

func newPendingCmd() *cobra.Command {
	var c mailboxCommand
	return c.Bind(&cobra.Command{
		Use:   "list ID",
		Short: "List the pending messages, with their nacks and the one that holds the others back",
		Long: `List all pending messages of a mailbox in their order, also those that rollcall recv would not get yet. It delivers none.
STATE is failing for a nacked message, blocking if that message holds back the later ones, and held for a message
behind a blocking or a strict one.`,
		Example: "  rollcall mailbox list web-1\n  rollcall mailbox nack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6 --give-up",
		Args:    requireMailbox,
	}, c.listPending, &c.Consistency)
}

// requireMailbox takes a missing id for the wish to list the mailboxes.
func requireMailbox(cmd *cobra.Command, args []string) error {
	err := command.RequireArgs(1, 1, "ID")(cmd, args)
	if len(args) == 0 {
		return exit.Usagef("%w\nTo list mailboxes, did you mean rollcall mail usage?", err)
	}
	return err
}

func (c *mailboxCommand) listPending(cmd *cobra.Command, r *command.Client, args []string) error {
	id := args[0]
	list, err := fetchMessages(cmd.Context(), r, mailboxPath(id, "/waiting"), c.Query())
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), list.pages.Header)

	if len(list.Messages) == 0 {
		defer c.HintAtNamesakes(cmd, r, id)
	}
	defer command.Hint(cmd, func(ctx context.Context) []string {
		return hintAtOwner(ctx, r, c.Namespace(), &wire.Mailbox{ID: id, Pending: len(list.Messages)})
	})
	if !c.WantsJSON() {
		defer warnOfDeadLetters(cmd, r, c.Namespace(), id)
		defer printHold(cmd, c.Namespace(), id, list.Messages)
	}

	return c.Print(cmd.OutOrStdout(), list.result(), func(w io.Writer, wide bool) error { return printPending(w, list.Messages, wide) })
}

func printPending(w io.Writer, messages []wire.Message, wide bool) error {
	t := render.NewWideTable(w, wide, "ID", "OFFSET", "STATE", "ENQUEUED", "EXPIRES IN", "FROM", "NACKS", "LAST REASON", "BODY")
	held := false
	for _, m := range messages {
		t.AddRow(m.ID, fmt.Sprint(m.Offset), pendingState(&m, held), render.Time(m.EnqueuedAt), render.Milliseconds(m.ExpiresInMS),
			m.From, fmt.Sprint(m.Attempts), m.Reason, bodyText(&m))
		held = held || m.Blocking || m.Strict
	}
	return t.Print()
}

// pendingState returns the column STATE. held says that an earlier message holds m back.
func pendingState(m *wire.Message, held bool) string {
	switch {
	case held:
		return "held"
	case m.Blocking:
		return "blocking"
	case m.Attempts > 0:
		return "failing"
	case m.Strict:
		return "strict"
	}
	return "ready"
}

// messageList has all pages of a list of waiting messages or dead letters.
type messageList struct {
	wire.WaitingPage
	pages command.Pages
}

func fetchMessages(ctx context.Context, r *command.Client, path string, query url.Values) (list messageList, err error) {
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	list.Messages = []wire.Message{}
	list.pages, err = command.FetchPages(ctx, r, path, query, func(page *wire.WaitingPage) string {
		list.Messages = append(list.Messages, page.Messages...)
		return page.NextCursor
	})
	return list, err
}

// result returns what -o json prints.
func (l *messageList) result() any { return l.pages.Result(l.WaitingPage) }
