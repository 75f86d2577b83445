package mail

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// recvCommand is rollcall recv.
type recvCommand struct {
	command.Remote
	after, epoch uint64
	limit        int
	wait         time.Duration
	ack, follow  bool

	unacked      []string          // ids of messages of the last page that are printed but not yet acknowledged
	printedNacks map[string]uint32 // with --follow: how often each printed message had been nacked; see dropPrinted
	printedGap   uint64            // with --follow: gaps up to this offset are printed
	idle         bool              // the last page came at once, but had nothing new to print
	pager        transfer.Pager    // with --follow: sizes the pages
	cut          bool              // the pager may have cut the last page short
}

// pageTime is how long a page of --follow may occupy the link. The heartbeats of other programs wait
// behind it, and between two pages the link is idle for two round trips.
const pageTime = 2 * time.Second

func newRecvCmd() *cobra.Command {
	var c recvCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "recv ID",
		Short: "Read the messages of a mailbox",
		Long: `Read the messages of a mailbox in the order in which they were sent. Reading does not remove messages; --ack
acknowledges the messages that were printed. A gap line marks messages that were dropped before they were read.
A nacked message comes again after a pause, and may hold back the later ones; rollcall mailbox list shows them all.
With --follow the command runs until Ctrl-C, and -o json prints one page per line.`,
		Example: "  rollcall recv web-1\n  rollcall recv web-1 --ack --follow\n  rollcall recv web-1 --wait 30s -o json",
	}, c.receiveMessages)
	f := cmd.Flags()
	f.Uint64Var(&c.after, "after", 0, "only messages after this offset, and nacked messages that are due for redelivery")
	f.IntVar(&c.limit, "limit", wire.DefaultLimit, "maximum number of messages per page, 1 to 1000")
	f.DurationVar(&c.wait, "wait", 0, "how long to wait for the first message, at most 5m (default 30s with --follow)")
	f.BoolVar(&c.ack, "ack", false, "acknowledge the messages that were printed")
	f.Uint64Var(&c.epoch, "epoch", 0, "with --ack: fail unless the live lease has this epoch")
	f.BoolVar(&c.follow, "follow", false, "keep printing new messages until Ctrl-C")
	return cmd
}

func (c *recvCommand) receiveMessages(cmd *cobra.Command, r *command.Client, args []string) error {
	if c.epoch != 0 && !c.ack {
		return exit.Usagef("--epoch works only with --ack")
	}
	if !c.follow {
		return c.receivePage(cmd, r, args[0])
	}
	if !cmd.Flags().Changed("wait") {
		c.wait = wire.DefaultWait
	}
	return c.followMailbox(cmd, r, args[0])
}

// followMailbox reads messages until Ctrl-C. While there is no quorum or no node
// answers it tries again.
func (c *recvCommand) followMailbox(cmd *cobra.Command, r *command.Client, id string) error {
	ctx := cmd.Context()
	for {
		err := c.receivePage(cmd, r, id)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !clientsdk.IsRetryable(err):
			return err
		case err != nil:
			fmt.Fprintln(cmd.ErrOrStderr(), "rollcall: trying again:", err)
			backoff.Sleep(ctx, time.Second)
		case c.wait < time.Second && !c.cut || c.idle: // in all other cases the node has waited for a message before it answered
			backoff.Sleep(ctx, time.Second)
		}
	}
}

// receivePage reads, prints and acknowledges one page. Before that it acknowledges
// the last page, if that failed.
func (c *recvCommand) receivePage(cmd *cobra.Command, r *command.Client, id string) error {
	if err := c.ackPrinted(cmd, r, id); err != nil {
		return err
	}
	page, result, err := c.readPage(cmd, r, id)
	if err != nil {
		return err
	}
	if page.Restarted {
		fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the mailbox never had an offset %d: the cluster was bootstrapped again, so reading starts from the beginning\n", c.after)
		c.printedNacks, c.printedGap = nil, 0
	}
	if c.follow && c.dropPrinted(page) {
		result = page
	}
	if err := c.printPage(cmd, page, result); err != nil {
		return err
	}
	if !c.WantsJSON() {
		c.explainPage(cmd, r, id, page)
	}

	c.after = page.Next
	if c.ack {
		for _, m := range page.Messages {
			c.unacked = append(c.unacked, m.ID)
		}
	}
	return c.ackPrinted(cmd, r, id)
}

// readPage returns the next page without expired messages, and the same as -o json prints it. A message
// may have spent its time in a buffer or on a thin link. The node may also have read it only at the end
// of a long poll, so a request that does not wait decides.
func (c *recvCommand) readPage(cmd *cobra.Command, r *command.Client, id string) (*wire.MessagesPage, any, error) {
	asked := time.Now().UnixMilli() // the wall clock also counts while the machine sleeps
	isOverdue := func(m wire.Message) bool { return m.ExpiresInMS != 0 && m.ExpiresInMS <= time.Now().UnixMilli()-asked }
	page, body, err := c.requestPage(cmd, r, id, c.wait)
	if err != nil || !slices.ContainsFunc(page.Messages, isOverdue) {
		return page, body, err
	}

	asked = time.Now().UnixMilli()
	page, body, err = c.requestPage(cmd, r, id, 0)
	if err != nil || !slices.ContainsFunc(page.Messages, isOverdue) {
		return page, body, err
	}
	page.Messages = slices.DeleteFunc(page.Messages, isOverdue)
	return page, page, nil
}

// requestPage requests the next page. Unless the user has set --timeout, it waits as long as bytes arrive.
func (c *recvCommand) requestPage(cmd *cobra.Command, r *command.Client, id string, wait time.Duration) (*wire.MessagesPage, []byte, error) {
	bulk, limit := &transfer.Request{Deadline: cmd.Flags().Changed("timeout")}, c.limit
	// Nacked messages that nobody acknowledges head every page, and would leave a short one no space.
	paged := c.follow && (c.ack || len(c.printedNacks) == 0)
	if paged {
		bulk.PageBytes, limit = c.pager.Bytes(), c.pager.Limit(limit)
	}

	asked := time.Now()
	request := command.Request{Path: mailboxPath(id, "/messages"), Query: c.query(limit, wait)}
	page, body, err := command.RequestJSON[wire.MessagesPage](transfer.With(cmd.Context(), bulk), r, request)
	if err != nil {
		return nil, nil, err
	}

	c.cut = paged && len(page.Messages) < c.limit && bulk.Bytes > bulk.PageBytes/2
	c.pager.Record(bulk, asked, len(page.Messages), pageTime)
	return page, body, nil
}

// dropPrinted removes from a page what --follow has printed already, and reports
// whether it removed anything. Two things come again in every page: a gap, until a
// message follows it, and a message that was nacked and is due again, until somebody
// acknowledges it or nacks it again. If there is such a message, the node answers at
// once, whatever --wait says.
func (c *recvCommand) dropPrinted(page *wire.MessagesPage) (dropped bool) {
	if g := page.Gap; g != nil {
		if dropped = g.From <= c.printedGap; g.To <= c.printedGap {
			page.Gap = nil
		}
		g.From, c.printedGap = max(g.From, c.printedGap+1), max(g.To, c.printedGap)
	}
	all := len(page.Messages)
	again := make(map[string]uint32)
	if all >= c.limit { // messages that were printed earlier may not have fitted into this page
		maps.Copy(again, c.printedNacks)
	}
	page.Messages = slices.DeleteFunc(page.Messages, func(m wire.Message) bool {
		if m.Attempts == 0 {
			return false
		}
		again[m.ID] = m.Attempts
		return c.printedNacks[m.ID] == m.Attempts
	})
	c.printedNacks = again
	c.idle = all > 0 && len(page.Messages) == 0
	return dropped || len(page.Messages) < all
}

// printPage prints a page, or result with -o json. With --follow it prints nothing for an
// empty page.
func (c *recvCommand) printPage(cmd *cobra.Command, page *wire.MessagesPage, result any) error {
	if len(page.Messages) == 0 && page.Gap == nil && c.follow {
		return nil
	}
	return c.Print(cmd.OutOrStdout(), result, func(w io.Writer, wide bool) error { return printMessages(w, page, wide) })
}

// explainPage says why a page is empty, or why no messages follow it.
func (c *recvCommand) explainPage(cmd *cobra.Command, r *command.Client, id string, page *wire.MessagesPage) {
	if len(page.Messages) > 0 {
		if !c.ack { // an ack ends the hold
			printHold(cmd, c.Namespace(), id, page.Messages)
		}
		return
	}
	if c.follow { // it prints a failed message once that is due
		return
	}

	if held := warnOfHold(cmd, r, c.Namespace(), id); !held && page.Gap == nil {
		warn(cmd, "there is no message to read now")
	}
}

func (c *recvCommand) query(limit int, wait time.Duration) url.Values {
	q := url.Values{"after": {strconv.FormatUint(c.after, 10)}, "limit": {strconv.Itoa(limit)}}
	if wait > 0 {
		q.Set("wait_ms", strconv.FormatInt(wait.Milliseconds(), 10))
	}
	return q
}

// ackPrinted acknowledges the messages that were printed. It names each id instead
// of the last offset, because other readers may be working on messages in between.
func (c *recvCommand) ackPrinted(cmd *cobra.Command, r *command.Client, id string) error {
	if len(c.unacked) == 0 {
		return nil
	}
	done, err := r.Admin().Ack(cmd.Context(), id, wire.Ack{Epoch: c.epoch, IDs: c.unacked})
	if err != nil {
		return fmt.Errorf("acknowledge: %w", err)
	}
	c.unacked = nil
	fmt.Fprintf(cmd.ErrOrStderr(), "acknowledged %s; %d pending.\n", render.Count(uint64(done.Acked), "message"), done.Pending)
	return nil
}

// printMessages prints two lines for each message: its time, id and sender, and its
// body. A table would not do: with --follow messages arrive one by one.
func printMessages(out io.Writer, page *wire.MessagesPage, wide bool) error {
	w := new(bytes.Buffer)
	if g := page.Gap; g != nil {
		fmt.Fprintf(w, "gap: %s dropped unread (%s)\n", gapText(g, wide), render.Printable(g.Cause))
	}
	for i := range page.Messages {
		m := &page.Messages[i]
		fmt.Fprintln(w, render.Printable(messageLine(m, wide)))
		fmt.Fprintln(w, "   ", render.Printable(bodyText(m)))
	}
	return render.PrintText(out, w.Bytes())
}

func gapText(g *wire.Gap, wide bool) string {
	if !wide {
		return "messages were"
	}
	if g.From == g.To {
		return fmt.Sprintf("offset %d was", g.From)
	}
	return fmt.Sprintf("offsets %d to %d were", g.From, g.To)
}

func messageLine(m *wire.Message, wide bool) string {
	line := []string{render.Time(m.EnqueuedAt), m.ID}
	if wide {
		line = append([]string{fmt.Sprint(m.Offset)}, line...)
	}
	if m.From != "" {
		line = append(line, "from "+m.From)
	}
	if m.Owner != "" {
		line = append(line, "to owner "+m.Owner)
	}
	if m.Service != "" {
		line = append(line, "to service "+m.Service)
	}
	if m.Strict {
		line = append(line, "strict")
	}
	if m.Attempts > 0 {
		line = append(line, "nacked "+render.Times(uint64(m.Attempts)))
	}
	return strings.Join(line, "  ")
}

// bodyText returns the body of a message: its JSON, or its bytes if they are text,
// else "base64" and the bytes in base64.
func bodyText(m *wire.Message) string {
	if m.BodyB64 == nil {
		return string(m.Body)
	}
	raw, err := base64.StdEncoding.DecodeString(*m.BodyB64)
	if err != nil || !utf8.Valid(raw) {
		return "base64 " + *m.BodyB64
	}
	return string(raw)
}
