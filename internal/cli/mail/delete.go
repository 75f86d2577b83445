package mail

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// deleteCommand is rollcall mail delete.
type deleteCommand struct {
	command.Remote
	command.Confirmation
	mailbox, owner, sender string
}

// prepositions says, for each flag, whether it selects the mail to or from the name that it is given.
var prepositions = map[string]string{"mailbox": "to", "owner": "to", "sender": "from"}

func newDeleteCmd() *cobra.Command {
	var c deleteCommand
	cmd := c.BindOperation(&cobra.Command{
		Use:        "delete",
		Short:      "Delete the unacknowledged mail of a mailbox, an owner or a sender",
		SuggestFor: []string{"rm", "remove"},
		Long: `Delete the pending messages, copies and dead letters of a mailbox, an owner or a sender. They count as expired,
so readers see a gap. rollcall mail usage lists the names.`,
		Example: "  rollcall mail delete --mailbox web-1\n  rollcall mail delete --ns chat --owner bob\n  rollcall mail delete --ns chat --sender owner:eve --yes",
	}, c.deleteMail, &c.Confirmation)
	f := cmd.Flags()
	f.StringVar(&c.mailbox, "mailbox", "", "delete the mail of this id")
	f.StringVar(&c.owner, "owner", "", "delete the mail that waits for this owner or its devices")
	f.StringVar(&c.sender, "sender", "", "delete the mail from this sender: owner:NAME, token:ID or from:NAME")
	command.RefuseEmpty(cmd, "mailbox", "owner", "sender")
	return cmd
}

func (c *deleteCommand) deleteMail(cmd *cobra.Command, r *command.Client, _ []string) error {
	query, whose := url.Values{}, ""
	for name, value := range map[string]string{"mailbox": c.mailbox, "owner": c.owner, "sender": c.sender} {
		if value != "" {
			query.Set(name, value)
			whose = fmt.Sprintf("%s %s %q", prepositions[name], name, value)
		}
	}
	if len(query) != 1 {
		return exit.Usagef("%s needs exactly one of --mailbox, --owner and --sender", command.Name(cmd))
	}
	if c.Asks() {
		c.SettleNamespace(cmd.Context()) // the question names it
	}
	if err := c.Confirm(cmd, "This deletes the unacknowledged mail %s in namespace %q for good.", whose, c.Namespace()); err != nil {
		return err
	}
	done, err := deleteAll(cmd.Context(), r, query)
	deleted := render.Count(uint64(done.Deleted), "message")
	if err != nil && done.Deleted > 0 {
		return fmt.Errorf("after deleting %s: %w", deleted, err)
	}
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), done, "deleted %s %s in namespace %q; %d remaining.\n", deleted, whose, c.Namespace(), done.Remaining)
}

// deleteAll repeats the request until as much is deleted as was there at first, so that a sender who
// keeps sending cannot keep it running.
func deleteAll(ctx context.Context, r *command.Client, query url.Values) (done wire.MailDeleted, _ error) {
	for goal := 0; ; {
		step, _, err := command.RequestJSON[wire.MailDeleted](ctx, r, command.Request{Method: http.MethodDelete, Path: wire.PathMail, Query: query})
		if err != nil {
			return done, err
		}
		done = wire.MailDeleted{Deleted: done.Deleted + step.Deleted, Remaining: step.Remaining, Revision: step.Revision}
		if goal == 0 {
			goal = step.Deleted + step.Remaining
		}
		if done.Remaining == 0 || done.Deleted >= goal {
			return done, nil
		}
	}
}
