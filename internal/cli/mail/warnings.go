package mail

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// A hold and a dead letter are faults, so unlike hints these warnings also reach a script. They are left out if their
// request fails, because the command itself has succeeded.

// holdDepth is how many of the oldest messages warnOfHold fetches. Readers settle messages in order, so the
// blocking one is among the first.
const holdDepth = 20

// warnOfHold prints a warning if a failed message holds back the later ones of a mailbox, and reports whether it has.
func warnOfHold(cmd *cobra.Command, r *command.Client, ns, id string) bool {
	request := command.Request{Path: mailboxPath(id, "/waiting"), Query: url.Values{"limit": {strconv.Itoa(holdDepth)}}}
	page, _, err := command.RequestJSON[wire.WaitingPage](cmd.Context(), r, request)
	return err == nil && printHold(cmd, ns, id, page.Messages)
}

// printHold is warnOfHold for messages that are already fetched.
func printHold(cmd *cobra.Command, ns, id string, messages []wire.Message) bool {
	i := slices.IndexFunc(messages, func(m wire.Message) bool { return m.Blocking })
	if i < 0 {
		return false
	}

	m := &messages[i]
	reason := ""
	if m.Reason != "" {
		reason = " (" + m.Reason + ")"
	}

	warn(cmd, "%s has failed %s%s, and holds back later messages while it is retried", m.ID, render.Times(uint64(m.Attempts)), reason)
	warn(cmd, "to continue without it: rollcall mailbox nack %s %s --give-up%s", command.ShellWord(id), m.ID, command.NSFlag(ns))
	return true
}

// warnOfDeadLetters prints a warning if a mailbox has dead letters.
func warnOfDeadLetters(cmd *cobra.Command, r *command.Client, ns, id string) {
	m, _, err := command.RequestJSON[wire.Mailbox](cmd.Context(), r, command.Request{Path: mailboxPath(id, "")})
	if err == nil && m.Dead > 0 {
		warn(cmd, "the mailbox of %s has %s: see %s", id, render.Count(uint64(m.Dead), "dead letter"), deadCommand(ns, id))
	}
}

// warnOfDeadCopy prints a warning if a device's copy of a message to its owner is a dead letter.
func warnOfDeadCopy(cmd *cobra.Command, r *command.Client, ns, device, message string) {
	if isDeadCopy(cmd.Context(), r, device, message) {
		warn(cmd, "it is a dead letter of the device %s, and runs again only if it is requeued: see %s", device, deadCommand(ns, device))
	}
}

func isDeadCopy(ctx context.Context, r *command.Client, device, message string) bool {
	request := command.Request{Path: mailboxPath(device, "/messages/"+url.PathEscape(message))}
	m, _, err := command.RequestJSON[wire.MessageStatus](ctx, r, request)
	return err == nil && m.State == "dead"
}

// deadCommand returns the command line that lists the dead letters of an id.
func deadCommand(ns, id string) string {
	return "rollcall mailbox dead " + command.ShellWord(id) + command.NSFlag(ns)
}

func warn(cmd *cobra.Command, format string, args ...any) {
	cmd.PrintErrln("rollcall:", render.Printable(fmt.Sprintf(format, args...)))
}
