package mail

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

// sendCommand is rollcall send.
type sendCommand struct {
	command.Remote
	from, messageID, file string
	owner, service        string
	ttl                   time.Duration
	binary, strict        bool
}

func newSendCmd() *cobra.Command {
	var c sendCommand
	cmd := &cobra.Command{
		Use:   "send ID [BODY|-]",
		Short: "Send a message to an id, whether it is alive or not",
		Long: `Send a message to an id, whether it is alive or not. The message stays in the id's mailbox until it is acknowledged or
expires. BODY is JSON; other text is sent as a JSON string, without its final newline. With - or without BODY the
command reads the body from standard input, and with --file from a file. Text is UTF-8, or UTF-16 with a byte order
mark. --binary sends any bytes unchanged.
If you do not know whether a message was sent, send it again with the same --message-id: it takes effect only once.

With --owner or --service, leave ID out. Each device of the owner, or each live member of the service, then gets the
message in its own mailbox. An owner who is offline gets it on the next device. A message to a service waits for nobody:
the exit code is 3 if no member got it.`,
		Example: "  rollcall send web-1 '{\"invoice\":12}' --from billing\n  rollcall send web-1 hello\n  rollcall send web-1 --binary --file photo.jpg\n" +
			"  rollcall send --owner ann hello\n  rollcall send --service lobby hello",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("owner") || cmd.Flags().Changed("service") {
				return command.RequireArgs(0, 1, "[BODY|-] and no ID with --owner or --service")(cmd, args)
			}
			return command.RequireArgs(1, 2, "ID [BODY|-]")(cmd, args)
		},
		RunE: c.sendMessage,
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "", "name of the sender, shown to the reader")
	f.StringVar(&c.messageID, "message-id", "", "UUID of the message (default: a random one)")
	f.DurationVar(&c.ttl, "ttl", 0, fmt.Sprintf("time after which the unacknowledged message expires, %s to %s (default %s)", wire.MinMessageTTL, render.Duration(wire.MaxMessageTTL), render.Duration(wire.MessageTTL)))
	f.BoolVar(&c.strict, "strict", false, "deliver no later message until this one is acknowledged, expired or dead; without it, only a failed message holds others back")
	f.StringVar(&c.file, "file", "", "read the body from this file")
	f.BoolVar(&c.binary, "binary", false, "send the body as bytes, not as JSON")
	f.StringVar(&c.owner, "owner", "", "send to all devices of this owner, instead of an ID")
	f.StringVar(&c.service, "service", "", "send to all live members of this service, instead of an ID")
	command.RefuseEmpty(cmd, "owner", "service")
	return cmd
}

func (c *sendCommand) sendMessage(cmd *cobra.Command, args []string) error {
	if c.owner != "" && c.service != "" {
		return exit.Usagef("--owner and --service exclude each other")
	}
	id, toMany := "", c.owner != "" || c.service != ""
	if !toMany {
		id, args = args[0], args[1:]
	}
	raw, err := c.readBody(cmd, args)
	if err != nil {
		return err
	}
	message, err := c.newMessage(raw, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	if toMany {
		return c.sendToMany(cmd, r, message)
	}
	sent, err := r.Send(cmd.Context(), id, message)
	if err != nil {
		return fmt.Errorf("send message %s: %w", message.ID, err)
	}
	if sent.Duplicate {
		return c.Printf(cmd.OutOrStdout(), sent, "%s was sent before, and was not sent again: %s%s.\n", sent.ID, c.IfWide("offset %d, ", sent.Offset), sent.State)
	}
	return c.Printf(cmd.OutOrStdout(), sent, "%s is sent%s.\n", sent.ID, c.IfWide(": offset %d, revision %d", sent.Offset, sent.Revision))
}

// sendToMany sends a message to --owner or --service.
func (c *sendCommand) sendToMany(cmd *cobra.Command, r *command.Client, message clientsdk.Message) error {
	send := r.SendToOwner
	if c.service != "" {
		send = r.SendToService
	}
	d, err := send(cmd.Context(), c.owner+c.service, message)
	if err != nil {
		return fmt.Errorf("send message %s: %w", message.ID, err)
	}
	if d.Recipients == 0 && c.service != "" {
		return c.reportNobodyReached(cmd, r, d)
	}
	if d.Recipients+d.Skipped == 0 && !d.Duplicate {
		defer c.HintAtNamesakes(cmd, r, c.owner)
	}

	result := "is sent to " + render.Count(uint64(d.Recipients), "recipient")
	switch {
	case d.Duplicate:
		result = "was sent before, and was not sent again"
	case d.Skipped > 0:
		result += fmt.Sprintf(", and not to %d whose mailbox is full", d.Skipped)
	case d.Recipients == 0:
		result = "is sent, and waits for the next device of " + c.owner
	}
	return c.Printf(cmd.OutOrStdout(), d, "%s %s%s.\n", d.ID, result, c.IfWide(": revision %d", d.Revision))
}

// reportNobodyReached returns the error for a message that no member of --service got. With -o json it also
// prints the result.
func (c *sendCommand) reportNobodyReached(cmd *cobra.Command, r *command.Client, d *wire.Delivered) error {
	if err := c.Printf(cmd.OutOrStdout(), d, ""); err != nil {
		return err
	}

	service, ns := command.ShellWord(c.service), command.NSFlag(c.Namespace())
	again := "send it again"
	if c.messageID != "" {
		again += " with a new --message-id"
	}

	switch {
	case d.Duplicate:
		return exit.NotAlivef("%s was sent before, and reached nobody in %s: %s", d.ID, c.service, again)
	case d.Skipped > 0:
		return exit.NotAlivef("the message reached nobody, because every mailbox in %s is full: see rollcall mail usage%s, and %s once there is space",
			c.service, ns, again)
	}

	text := fmt.Sprintf("the message reached nobody in %s, and does not wait: %s once rollcall alive %s%s lists a member, or send it to an id or an --owner",
		c.service, again, service, ns)
	if question := c.SuggestNamespace(cmd, r, []string{c.service}); question != "" {
		text += "\n" + question
	}
	return exit.NotAlivef("%s", text)
}

// readBody returns the body from the argument, the file or standard input.
func (c *sendCommand) readBody(cmd *cobra.Command, args []string) ([]byte, error) {
	hasArg := len(args) > 0
	switch {
	case hasArg && c.file != "":
		return nil, exit.Usagef("send takes one body: BODY, - or --file, not two of them")
	case c.file != "":
		f, err := os.Open(c.file)
		if err != nil {
			return nil, fmt.Errorf("read the body: %w", err)
		}
		defer f.Close()
		raw, err := readBounded(f)
		if err == nil && len(raw) == 0 && !c.binary {
			return nil, exit.Usagef("the body is missing: %s is empty; --binary sends an empty body", c.file)
		}
		return raw, err
	case !hasArg && render.IsTerminal(cmd.InOrStdin()): // the user may not know that the command waits for input
		return nil, exit.Usagef("the body is missing: give BODY, - for standard input, or --file")
	case !hasArg:
		return readStdin(cmd.Context(), cmd.InOrStdin(), c.Timeout)
	case args[0] == "-":
		return readStdin(cmd.Context(), cmd.InOrStdin(), 0)
	default:
		return []byte(args[0]), nil
	}
}

// stdinResult is what a read of standard input returned.
type stdinResult struct {
	raw []byte
	err error
}

// readStdin reads standard input to its end. If startTimeout is set, the first byte
// must arrive within it and the input must not be empty: then the user has not
// asked for standard input, and may simply have forgotten the body.
func readStdin(ctx context.Context, in io.Reader, startTimeout time.Duration) ([]byte, error) {
	began, ended := make(chan struct{}), make(chan stdinResult, 1)
	go func() { // a read cannot be canceled: without input this goroutine lasts as long as the process
		b := bufio.NewReader(in)
		_, _ = b.Peek(1) // readBounded returns the same error
		close(began)
		raw, err := readBounded(b)
		ended <- stdinResult{raw, err}
	}()
	if startTimeout > 0 {
		select {
		case <-began:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(startTimeout):
			return nil, exit.Usagef("the body is missing: standard input had no data within %v; give BODY, - or --file", startTimeout)
		}
	}
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case got := <-ended:
		if startTimeout > 0 && got.err == nil && len(got.raw) == 0 {
			return nil, exit.Usagef("the body is missing: standard input is empty; give BODY, - or --file")
		}
		return got.raw, got.err
	}
}

// readBounded reads a body, and fails if it is larger than any node accepts.
func readBounded(in io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(in, wire.MaxBody+1))
	if err != nil {
		return nil, fmt.Errorf("read the body: %w", err)
	}
	if len(raw) > wire.MaxBody {
		return nil, fmt.Errorf("the body is larger than %d bytes, the most that a node accepts", wire.MaxBody)
	}
	return raw, nil
}

// newMessage returns the message to send. It always has an id, so that an error can
// name it and the user can repeat the command.
func (c *sendCommand) newMessage(raw []byte, errOut io.Writer) (clientsdk.Message, error) {
	m := clientsdk.Message{ID: c.messageID, From: c.from, TTL: c.ttl, Strict: c.strict}
	if m.TTL != 0 && m.TTL < wire.MinMessageTTL {
		return m, exit.Usagef("ttl %v: want at least %v", m.TTL, wire.MinMessageTTL)
	}
	if m.ID == "" {
		m.ID = uuid.NewString()
	}
	if c.binary {
		m.Binary = append([]byte{}, raw...) // not nil, even if empty: nil would mean that there is no binary body
		return m, nil
	}
	body, err := encodeBody(raw, errOut)
	m.Body = body
	return m, err
}

// jsonOpening matches text that begins like a JSON object or array, also with the wrong
// quotes or none, and also after lines with a // comment or a Markdown fence. It does not match
// a log line such as "[error] disk full".
var jsonOpening = regexp.MustCompile(`(?s)^\s*((//|\x60{3})[^\n]*\n\s*)*'?(\{|\[\s*["'{\[]|\[.*\]'?\s*$)`)

// encodeBody returns a body that is JSON unchanged, and other text as a JSON string. It
// writes a warning to errOut if that text was probably meant to be JSON.
func encodeBody(raw []byte, errOut io.Writer) (json.RawMessage, error) {
	raw, err := textfile.Decode(raw)
	if err != nil {
		return nil, exit.Usagef("read the body: %w, or use --binary to send bytes", err)
	}
	if !utf8.Valid(raw) {
		return nil, exit.Usagef("the body is not UTF-8 text: use --binary to send bytes")
	}
	syntax, invalid := errors.AsType[*json.SyntaxError](json.Unmarshal(raw, new(json.RawMessage)))
	if !invalid {
		return raw, nil
	}
	if jsonOpening.Match(raw) {
		line := 1 + bytes.Count(raw[:max(0, syntax.Offset-1)], []byte("\n"))
		fmt.Fprintf(errOut, "rollcall: the body is sent as a string, because it is not valid JSON: line %d: %v\n", line, syntax)
	}

	body, endsLine := strings.CutSuffix(string(raw), "\n")
	if endsLine {
		body = strings.TrimSuffix(body, "\r")
	}
	text, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode the body: %w", err)
	}
	return text, nil
}
