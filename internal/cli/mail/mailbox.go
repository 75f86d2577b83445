// Package mail holds the commands for messages: send, recv, mailbox and mail.
package mail

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newSendCmd(), newRecvCmd(), newMailboxCmd(), newMailCmd()}
}

// mailboxCommand is rollcall mailbox or one of its subcommands, which read and settle messages
// by hand.
type mailboxCommand struct {
	command.Remote
	command.Consistency
	ack  wire.Ack
	nack wire.Nack
}

const fenceUsage = "fail unless the live lease has this epoch"

func newMailboxCmd() *cobra.Command {
	var c mailboxCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "mailbox ID",
		Short: "Count the messages in a mailbox, or ack and nack them manually",
		Long: `Count the pending messages in a mailbox. Every id has a mailbox, whether the id is alive or not.
The subcommands list its messages and dead letters, ack or nack messages, and requeue or discard dead letters.`,
		Example: "  rollcall mailbox web-1\n  rollcall mailbox list web-1\n  rollcall mailbox dead web-1\n  rollcall mailbox ack web-1 --up-to 3681569004873731",
	}, c.countMessages, &c.Consistency)
	cmd.AddCommand(newPendingCmd(), newDeadCmd(), newRequeueCmd(), newDiscardCmd(), newMessageCmd(), newAckCmd(), newNackCmd())
	return cmd
}

func (c *mailboxCommand) countMessages(cmd *cobra.Command, r *command.Client, args []string) error {
	m, body, err := command.RequestJSON[wire.Mailbox](cmd.Context(), r, command.Request{Path: mailboxPath(args[0], ""), Query: c.Query()})
	if err != nil {
		return err
	}

	if m.Pending+m.Dead == 0 {
		defer c.HintAtNamesakes(cmd, r, m.ID)
	}
	defer command.Hint(cmd, func(ctx context.Context) []string { return hintAtOwner(ctx, r, c.Namespace(), m) })
	if m.Pending > 1 && !c.WantsJSON() {
		defer warnOfHold(cmd, r, c.Namespace(), m.ID)
	}

	return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, wide bool) error {
		oldest := ""
		if m.Pending > 0 {
			oldest = render.Milliseconds(int64(m.OldestAgeMS))
		}
		t := render.NewWideTable(w, wide, "ID", "PENDING", "BYTES", "OLDEST", "DEAD", "LAST OFFSET")
		t.AddRow(m.ID, fmt.Sprint(m.Pending), fmt.Sprint(m.Bytes), oldest, fmt.Sprint(m.Dead), fmt.Sprint(m.LastOffset))
		return t.Print()
	})
}

// mailboxPath returns the URL path of a mailbox. It does not check the id: the node
// does, and refuses wrong ones.
func mailboxPath(id, rest string) string {
	return wire.PathMailboxes + "/" + url.PathEscape(id) + rest
}

func newMessageCmd() *cobra.Command {
	var c mailboxCommand
	return c.Bind(&cobra.Command{
		Use:   "message ID MESSAGE",
		Short: "Print the state of a message: pending, acked, dead or expired",
		Long: `Print the state of a message: pending, acked, dead or expired. The cluster remembers the final state of a message for a
limited time (see the setting tombstone-age). The exit code is 3 if the cluster does not know the message.`,
	}, c.printMessageState, &c.Consistency)
}

func (c *mailboxCommand) printMessageState(cmd *cobra.Command, r *command.Client, args []string) error {
	path := mailboxPath(args[0], "/messages/"+url.PathEscape(args[1]))
	m, body, err := command.RequestJSON[wire.MessageStatus](cmd.Context(), r, command.Request{Path: path, Query: c.Query()})
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s is %s: %snacked %s.\n", m.ID, m.State, c.IfWide("offset %d, ", m.Offset), render.Times(uint64(m.Attempts)))
}

func newAckCmd() *cobra.Command {
	var c mailboxCommand
	cmd := c.Bind(&cobra.Command{
		Use:     "ack ID [MESSAGE...]",
		Short:   "Acknowledge messages, which removes them",
		Example: "  rollcall mailbox ack web-1 --up-to 3681569004873731\n  rollcall mailbox ack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
		Args:    command.RequireArgs(1, 1+wire.MaxMessageIDs, "ID [MESSAGE...]"),
	}, c.ackMessages)
	cmd.Flags().Uint64Var(&c.ack.UpTo, "up-to", 0, "acknowledge all messages up to this offset instead of MESSAGE; rollcall recv -o wide prints offsets")
	cmd.Flags().Uint64Var(&c.ack.Epoch, "epoch", 0, fenceUsage)
	return cmd
}

func (c *mailboxCommand) ackMessages(cmd *cobra.Command, r *command.Client, args []string) error {
	if c.ack.IDs = args[1:]; (c.ack.UpTo != 0) == (len(c.ack.IDs) != 0) {
		return exit.Usagef("%s needs either --up-to or messages", command.Name(cmd))
	}
	done, err := r.Admin().Ack(cmd.Context(), args[0], c.ack)
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), done, "acknowledged %s; %d pending.\n", render.Count(uint64(done.Acked), "message"), done.Pending)
}

func newNackCmd() *cobra.Command {
	var c mailboxCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "nack ID MESSAGE...",
		Short: "Nack messages: they are retried later, or with --give-up become dead letters",
		Long: `Nack messages. A message to a program or a device is retried until its TTL is over, and then becomes a dead letter.
Meanwhile it holds back the later messages, unless it came from a ticket or was sent to a service.
With --give-up it becomes a dead letter at once, and the later messages continue.`,
		Example: `  rollcall mailbox nack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6 --reason 'the database is down'
  rollcall mailbox nack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6 --give-up --reason 'no such invoice'`,
		Args: command.RequireArgs(2, 1+wire.MaxMessageIDs, "ID MESSAGE..."),
	}, c.nackMessages)
	f := cmd.Flags()
	f.StringVar(&c.nack.Reason, "reason", "", "why the message could not be handled; rollcall mailbox list and dead show it")
	f.BoolVar(&c.nack.GiveUp, "give-up", false, "make dead letters of the messages instead of retrying them")
	f.Uint32Var(&c.nack.Attempt, "attempt", 0, "number of the failed attempt: the message's nack count when it was read, plus 1; an earlier number has no effect")
	f.Uint64Var(&c.nack.Epoch, "epoch", 0, fenceUsage)
	return cmd
}

func (c *mailboxCommand) nackMessages(cmd *cobra.Command, r *command.Client, args []string) error {
	c.nack.IDs, c.nack.Reason = args[1:], wire.FitReason(c.nack.Reason)
	done, body, err := command.RequestJSON[wire.Nacked](cmd.Context(), r, command.Request{Method: "POST", Path: mailboxPath(args[0], "/nack"), Body: c.nack})
	if err != nil {
		return err
	}
	if c.nack.GiveUp && done.Dead > 0 {
		return c.Printf(cmd.OutOrStdout(), body, "gave up %s; %d pending.\n", render.Count(uint64(done.Dead), "message"), done.Pending)
	}

	dead := ""
	if done.Dead > 0 {
		dead = fmt.Sprint(", of which dead letters: ", done.Dead)
	}
	return c.Printf(cmd.OutOrStdout(), body, "gave back %s%s; %d pending.\n", render.Count(uint64(done.Nacked), "message"), dead, done.Pending)
}
