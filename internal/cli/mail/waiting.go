package mail

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// waitingCommand is a subcommand of rollcall mail for the messages that wait for an owner.
type waitingCommand struct {
	command.Remote
	command.Consistency
}

// waitingPath returns the URL path for the arguments OWNER [MESSAGE].
func waitingPath(args []string) string {
	path := wire.PathOwners + "/" + url.PathEscape(args[0]) + "/messages"
	if len(args) > 1 {
		path += "/" + url.PathEscape(args[1])
	}
	return path
}

func newListCmd() *cobra.Command {
	var c waitingCommand
	return c.Bind(&cobra.Command{
		Use:     "list OWNER",
		Short:   "List the messages that wait for an owner, oldest first",
		Example: "  rollcall mail list valve-7",
	}, c.listMessages, &c.Consistency)
}

func (c *waitingCommand) listMessages(cmd *cobra.Command, r *command.Client, args []string) error {
	list, err := fetchMessages(cmd.Context(), r, waitingPath(args), c.Query())
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), list.pages.Header)

	defer command.Hint(cmd, func(ctx context.Context) []string {
		return hintAtMailbox(ctx, r, c.Namespace(), args[0], len(list.Messages))
	})
	if !c.WantsJSON() {
		defer warnOfDeadLetters(cmd, r, c.Namespace(), args[0])
		if len(list.Messages) > 0 {
			defer warnOfHold(cmd, r, c.Namespace(), args[0])
		}
	}

	return c.Print(cmd.OutOrStdout(), list.result(), func(w io.Writer, _ bool) error { return printWaiting(w, list.Messages...) })
}

func printWaiting(w io.Writer, messages ...wire.Message) error {
	t := render.NewTable(w, "ID", "ENQUEUED", "EXPIRES IN", "FROM", "ORDER", "BODY")
	for _, m := range messages {
		order := ""
		if m.Strict {
			order = "strict"
		}
		t.AddRow(m.ID, render.Time(m.EnqueuedAt), render.Milliseconds(m.ExpiresInMS), m.From, order, bodyText(&m))
	}
	return t.Print()
}

func newShowCmd() *cobra.Command {
	var c waitingCommand
	return c.Bind(&cobra.Command{
		Use:   "show OWNER MESSAGE",
		Short: "Show a message to an owner: pending, acked or expired",
		Long: `Show the state of a message to an owner, and the message while it is pending. The cluster remembers the final state for a
limited time (see the setting tombstone-age). The exit code is 3 if the cluster does not know the message.`,
	}, c.showMessage, &c.Consistency)
}

func (c *waitingCommand) showMessage(cmd *cobra.Command, r *command.Client, args []string) error {
	m, body, err := command.RequestJSON[wire.OwnerMessage](cmd.Context(), r, command.Request{Path: waitingPath(args), Query: c.Query()})
	gone := isUnknownMessage(err) || err == nil && m.State == "expired"
	if gone && !c.WantsJSON() { // a dead letter outlasts its original
		defer warnOfDeadCopy(cmd, r, c.Namespace(), args[0], args[1])
	}
	if err != nil {
		return err
	}

	if err := c.Printf(cmd.OutOrStdout(), body, "%s is %s.\n", m.ID, m.State); err != nil || m.Message == nil || c.WantsJSON() {
		return err
	}
	return printWaiting(cmd.OutOrStdout(), *m.Message)
}

func newCancelCmd() *cobra.Command {
	var c waitingCommand
	return c.Bind(&cobra.Command{
		Use:   "cancel OWNER MESSAGE",
		Short: "Cancel a message that waits for an owner",
		Long: `Cancel a message to an owner, with its devices' pending copies and dead letters. It then counts as expired.
A device that has already received it may still act on it. The exit code is 1 if a device has acknowledged the message,
and 3 if the cluster does not know it.`,
		Example: "  rollcall mail cancel valve-7 f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
	}, c.cancelMessage)
}

func (c *waitingCommand) cancelMessage(cmd *cobra.Command, r *command.Client, args []string) error {
	wasDead := false
	if !c.WantsJSON() {
		wasDead = isDeadCopy(cmd.Context(), r, args[0], args[1])
		defer warnOfDeadLetters(cmd, r, c.Namespace(), args[0])
	}

	done, body, err := command.RequestJSON[wire.Canceled](cmd.Context(), r, command.Request{Method: http.MethodDelete, Path: waitingPath(args)})
	if err != nil {
		return err
	}

	switch {
	case done.State == "acked":
		return errors.Join(c.Printf(cmd.OutOrStdout(), body, "Copies canceled on other devices: %d.\n", done.Deleted),
			fmt.Errorf("it is too late to cancel %s: a device has acknowledged it", done.ID))
	case done.Deleted == 0:
		return c.Printf(cmd.OutOrStdout(), body, "%s was no longer waiting: it had expired, failed or been canceled.\n", done.ID)
	case wasDead:
		return c.Printf(cmd.OutOrStdout(), body, "%s had become a dead letter, which is deleted.\n", done.ID)
	case done.Deleted > 1:
		return c.Printf(cmd.OutOrStdout(), body, "%s is canceled, but a device that is online may have fetched it already.\n", done.ID)
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s is canceled.\n", done.ID)
}
