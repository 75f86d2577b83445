// Package mail holds the commands for messages: send, recv and mailbox.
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

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newSendCmd(), newRecvCmd(), newMailboxCmd()}
}

// mailboxCommand is rollcall mailbox. Its subcommands read and settle messages by
// hand.
type mailboxCommand struct {
	command.Connection
	command.Output
	command.Consistency
}

func newMailboxCmd() *cobra.Command {
	var c mailboxCommand
	cmd := &cobra.Command{
		Use:   "mailbox ID",
		Short: "Count the messages in a mailbox, or settle them by hand",
		Long: "Count the messages that wait in a mailbox. Each id has a mailbox, whether the id is alive or not.\n" +
			"The subcommands show dead letters and single messages, and acknowledge, give back or requeue messages.",
		Example: "  rollcall mailbox web-1\n  rollcall mailbox dead web-1\n  rollcall mailbox ack web-1 --up-to 3681569004873731",
		Args:    command.RequireArgs(1, 1, "ID"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.countMessages(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.Consistency.AddFlags(cmd)
	cmd.AddCommand(newMailboxDeadCmd(), newMailboxRequeueCmd(), newMailboxMessageCmd(), newMailboxAckCmd(), newMailboxNackCmd())
	return cmd
}

func (c *mailboxCommand) countMessages(cmd *cobra.Command, id string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query := url.Values{}
	c.Consistency.AddToQuery(query)
	m, body, err := command.RequestJSON[wire.Mailbox](cmd.Context(), r, command.Request{Path: mailboxPath(id, ""), Query: query})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	return printMailbox(cmd.OutOrStdout(), m, c.WantsWide())
}

func printMailbox(w io.Writer, m *wire.Mailbox, wide bool) error {
	oldest := ""
	if m.Pending > 0 {
		oldest = render.Milliseconds(int64(m.OldestAgeMS))
	}
	t := render.NewWideTable(w, wide, "ID", "PENDING", "BYTES", "OLDEST", "DEAD", "LAST OFFSET")
	t.AddRow(m.ID, fmt.Sprint(m.Pending), fmt.Sprint(m.Bytes), oldest, fmt.Sprint(m.Dead), fmt.Sprint(m.LastOffset))
	return t.Print()
}

// mailboxPath returns the URL path of a mailbox. It does not check the id: the node
// does, and refuses wrong ones.
func mailboxPath(id, rest string) string {
	return wire.PathMailboxes + "/" + url.PathEscape(id) + rest
}

// messagePath returns the URL path of a message.
func messagePath(id, message string) string {
	return mailboxPath(id, "/messages/"+url.PathEscape(message))
}

// mailboxDeadCommand is rollcall mailbox dead.
type mailboxDeadCommand struct {
	command.Connection
	command.Output
}

func newMailboxDeadCmd() *cobra.Command {
	var c mailboxDeadCommand
	cmd := &cobra.Command{
		Use:     "dead ID",
		Short:   "List the dead letters: messages that were nacked too often",
		Example: "  rollcall mailbox dead web-1\n  rollcall mailbox requeue web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
		Args:    command.RequireArgs(1, 1, "ID"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.listDeadLetters(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	return cmd
}

func (c *mailboxDeadCommand) listDeadLetters(cmd *cobra.Command, id string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	all, body, err := c.fetchDeadLetters(cmd.Context(), r, id)
	switch {
	case err != nil:
		return err
	case c.WantsJSON() && body != nil:
		return render.PrintBody(cmd.OutOrStdout(), body)
	case c.WantsJSON():
		return render.PrintJSON(cmd.OutOrStdout(), all)
	}
	return printDeadLetters(cmd.OutOrStdout(), all.Messages, c.WantsWide())
}

// fetchDeadLetters returns the dead letters of all pages. If there was only one
// page, it also returns the body as the node sent it, else nil.
func (c *mailboxDeadCommand) fetchDeadLetters(ctx context.Context, r *command.Client, id string) (*wire.DeadPage, []byte, error) {
	query := url.Values{"limit": {strconv.Itoa(wire.MaxLimit)}}
	q := command.Request{Path: mailboxPath(id, "/dead"), Query: query}
	all, body, err := command.RequestJSON[wire.DeadPage](ctx, r, q)
	if err != nil || all.NextCursor == "" {
		return all, body, err
	}
	for all.NextCursor != "" {
		query.Set("cursor", all.NextCursor)
		page, _, err := command.RequestJSON[wire.DeadPage](ctx, r, q)
		if err != nil {
			return nil, nil, err
		}
		all.Messages, all.NextCursor = append(all.Messages, page.Messages...), page.NextCursor
	}
	return all, nil, nil
}

func printDeadLetters(w io.Writer, messages []wire.Message, wide bool) error {
	t := render.NewWideTable(w, wide, "ID", "OFFSET", "ENQUEUED", "FROM", "NACKS", "LAST REASON", "BODY")
	for i := range messages {
		m := &messages[i]
		t.AddRow(m.ID, strconv.FormatUint(m.Offset, 10), render.Time(m.EnqueuedAt), m.From, fmt.Sprint(m.Attempts), m.Reason, bodyText(m))
	}
	return t.Print()
}

// mailboxRequeueCommand is rollcall mailbox requeue.
type mailboxRequeueCommand struct {
	command.Connection
	command.Output
}

func newMailboxRequeueCmd() *cobra.Command {
	var c mailboxRequeueCommand
	cmd := &cobra.Command{
		Use:   "requeue ID MESSAGE",
		Short: "Put a dead letter back at the end of its mailbox",
		Args:  command.RequireArgs(2, 2, "ID MESSAGE"),
		RunE:  func(cmd *cobra.Command, args []string) error { return c.requeueMessage(cmd, args[0], args[1]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	return cmd
}

func (c *mailboxRequeueCommand) requeueMessage(cmd *cobra.Command, id, message string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	sent, body, err := command.RequestJSON[wire.Sent](cmd.Context(), r, command.Request{
		Method: "POST", Path: mailboxPath(id, "/dead/"+url.PathEscape(message)+"/requeue"),
	})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s is pending again%s.\n", sent.ID, render.IfWide(c.WantsWide(), ": offset %d, revision %d", sent.Offset, sent.Revision))
	return nil
}

// mailboxMessageCommand is rollcall mailbox message.
type mailboxMessageCommand struct {
	command.Connection
	command.Output
	command.Consistency
}

func newMailboxMessageCmd() *cobra.Command {
	var c mailboxMessageCommand
	cmd := &cobra.Command{
		Use:   "message ID MESSAGE",
		Short: "Print the state of a message: pending, acked, dead or expired",
		Long: "Print the state of a message: pending, acked, dead or expired. After a message has ended, the cluster remembers its\n" +
			"state for some time (see the setting tombstone-age). The exit code is 3 if the cluster does not know the message.",
		Args: command.RequireArgs(2, 2, "ID MESSAGE"),
		RunE: func(cmd *cobra.Command, args []string) error { return c.printMessageState(cmd, args[0], args[1]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.Consistency.AddFlags(cmd)
	return cmd
}

func (c *mailboxMessageCommand) printMessageState(cmd *cobra.Command, id, message string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query := url.Values{}
	c.Consistency.AddToQuery(query)
	m, body, err := command.RequestJSON[wire.MessageStatus](cmd.Context(), r, command.Request{Path: messagePath(id, message), Query: query})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s is %s: %snacked %s.\n", m.ID, m.State, render.IfWide(c.WantsWide(), "offset %d, ", m.Offset), render.Times(uint64(m.Attempts)))
	return nil
}

// mailboxAckCommand is rollcall mailbox ack.
type mailboxAckCommand struct {
	command.Connection
	command.Output
	upTo, epoch uint64
}

func newMailboxAckCmd() *cobra.Command {
	var c mailboxAckCommand
	cmd := &cobra.Command{
		Use:     "ack ID [MESSAGE...]",
		Short:   "Acknowledge messages, which removes them",
		Example: "  rollcall mailbox ack web-1 --up-to 3681569004873731\n  rollcall mailbox ack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
		Args:    command.RequireArgs(1, 1+wire.MaxMessageIDs, "ID [MESSAGE...]"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.ackMessages(cmd, args[0], args[1:]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	cmd.Flags().Uint64Var(&c.upTo, "up-to", 0, "all messages up to this offset, which rollcall recv -o wide prints, instead of MESSAGE")
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, "fail unless this is the epoch of the live lease")
	return cmd
}

func (c *mailboxAckCommand) ackMessages(cmd *cobra.Command, id string, messages []string) error {
	if (c.upTo != 0) == (len(messages) != 0) {
		return exit.Usagef("%s needs either --up-to or messages", command.Name(cmd))
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	done, err := r.Ack(cmd.Context(), id, wire.Ack{Epoch: c.epoch, UpTo: c.upTo, IDs: messages})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintJSON(cmd.OutOrStdout(), done)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "acknowledged %s; %d pending.\n", render.Count(uint64(done.Acked), "message"), done.Pending)
	return nil
}

// mailboxNackCommand is rollcall mailbox nack.
type mailboxNackCommand struct {
	command.Connection
	command.Output
	nack wire.Nack
}

func newMailboxNackCmd() *cobra.Command {
	var c mailboxNackCommand
	cmd := &cobra.Command{
		Use:   "nack ID MESSAGE...",
		Short: "Give messages back: they come again later, or become dead letters after too many attempts",
		Example: "  rollcall mailbox nack web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6 --reason 'no such invoice'\n" +
			"  rollcall mailbox dead web-1",
		Args: command.RequireArgs(2, 1+wire.MaxMessageIDs, "ID MESSAGE..."),
		RunE: func(cmd *cobra.Command, args []string) error { return c.nackMessages(cmd, args[0], args[1:]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&c.nack.Reason, "reason", "", "why the message could not be handled; rollcall mailbox dead shows it")
	f.Uint32Var(&c.nack.Attempt, "attempt", 0, "number of the attempt that failed: one more than the message's nacks when it was read; an older number has no effect")
	f.Uint64Var(&c.nack.Epoch, "epoch", 0, "fail unless this is the epoch of the live lease")
	return cmd
}

func (c *mailboxNackCommand) nackMessages(cmd *cobra.Command, id string, messages []string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	c.nack.IDs = messages
	c.nack.Reason = wire.FitReason(c.nack.Reason)
	done, body, err := command.RequestJSON[wire.Nacked](cmd.Context(), r, command.Request{Method: "POST", Path: mailboxPath(id, "/nack"), Body: c.nack})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "gave back %s%s; %d pending.\n", render.Count(uint64(done.Nacked), "message"), deadLettersText(done), done.Pending)
	return nil
}

// deadLettersText says how many of the messages have become dead letters.
func deadLettersText(done *wire.Nacked) string {
	if done.Dead == 0 {
		return ""
	}
	return ", of which dead letters: " + fmt.Sprint(done.Dead)
}
