package incidents

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// maxForgetRequests keeps a sender who never stops from keeping the command running.
const maxForgetRequests = 1000

// forgetCommand is rollcall forget.
type forgetCommand struct {
	command.Remote
	command.Confirmation
	note command.Note
}

// forgetting is one run of that command. Its exported fields are what -o json prints.
type forgetting struct {
	Owner        string          `json:"owner"`
	Forgotten    bool            `json:"forgotten"`
	Messages     int             `json:"deleted_messages"`
	Expectations []wire.Subject  `json:"deleted_expectations"`
	Dismissed    []wire.Incident `json:"dismissed"`

	client   *command.Client
	note     command.Note
	hadLease bool // the id with the owner's name has an end record
}

func newForgetCmd() *cobra.Command {
	var c forgetCommand
	return c.Bind(&cobra.Command{
		Use:   "forget OWNER",
		Short: "Forget a retired device or another offline owner, and delete its waiting mail",
		Long: `Remove an offline owner from rollcall owners, and delete the messages that wait for it. If its device had the owner's
name as its id, also empty that id's mailbox, delete its expectation and dismiss its incident.
The command refuses an owner that is online. It revokes no token, so a device that returns is listed again.
On a terminal it asks for confirmation. After a failure, run it again.`,
		Example: "  rollcall forget valve-7 --reason 'scrapped'",
	}, c.run, &c.note, &c.Confirmation)
}

func (c *forgetCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	if args[0] == "" {
		return exit.Usagef("the name of the owner is empty: rollcall owners lists the names")
	}

	f := forgetting{Owner: args[0], Expectations: []wire.Subject{}, Dismissed: []wire.Incident{}, client: r, note: c.note}
	if render.IsTerminal(cmd.InOrStdin()) { // in a loop over names, standard input has the next name
		c.SettleNamespace(cmd.Context()) // the question names it
		if err := c.Confirm(cmd, "This forgets the owner %q in namespace %s, and deletes its waiting mail for good.", f.Owner, c.Namespace()); err != nil {
			return err
		}
	}

	err := f.forgetOwner(cmd.Context())
	if err == nil {
		err = f.forgetID(cmd.Context())
	}

	defer c.HintAtChoice(cmd)

	report := f.describe()
	switch {
	case report != "":
	case err != nil:
		return err
	case !f.hadLease:
		return exit.WithCode(exit.NotAlive, fmt.Errorf("namespace %s knows no owner %q: rollcall owners lists the owners, and rollcall mail delete empties the mailbox of an id", c.Namespace(), f.Owner))
	default:
		report = "Nothing is left of " + render.Printable(f.Owner) + ".\n"
	}

	if printErr := c.Printf(cmd.OutOrStdout(), f, "%s", report); err == nil {
		return printErr
	}
	return fmt.Errorf("%q is forgotten only in part; run the command again: %w", f.Owner, err)
}

// forgetOwner repeats the request until no mail is left.
func (f *forgetting) forgetOwner(ctx context.Context) error {
	request := command.Request{Method: http.MethodDelete, Path: wire.PathOwners + "/" + url.PathEscape(f.Owner)}
	for range maxForgetRequests {
		step, _, err := command.RequestJSON[wire.Forgotten](ctx, f.client, request)
		if err != nil {
			return err
		}

		f.Forgotten, f.Messages = step.Forgotten, f.Messages+step.Deleted
		if step.Remaining == 0 {
			return nil
		}
	}
	return errors.New("new mail keeps arriving: stop its sender")
}

// forgetID deletes the expectation of the id that has the owner's name, and dismisses its incident.
func (f *forgetting) forgetID(ctx context.Context) error {
	l, err := fetch[wire.Lease](ctx, f.client, command.LeasePath(f.Owner, ""), fromLeader(), io.Discard)
	p, _ := errors.AsType[*wire.Problem](err)
	switch {
	case p != nil && p.Field == "id": // the name is free text, which no id has
		return nil
	case unlessNotFound(err) != nil:
		return err
	case err == nil && (l.Certificate == nil || l.Certificate.Owner != f.Owner): // the id belongs to somebody else
		return nil
	}
	f.hadLease = err == nil

	expected, err := fetch[wire.Expectations](ctx, f.client, wire.PathExpectations, fromLeader(), io.Discard)
	if err != nil {
		return err
	}
	subject := wire.Subject{Kind: wire.SubjectInstance, Name: f.Owner}
	for _, x := range expected.Expectations {
		if x.Subject != subject {
			continue
		}
		if err := deleteExpectation(ctx, f.client, subject); err != nil {
			return err
		}
		f.Expectations = append(f.Expectations, subject)
		backoff.Sleep(ctx, incidentLag) // the incident of a device that has just died may not be open yet
	}

	return f.dismissIncidents(ctx, subject)
}

func (f *forgetting) dismissIncidents(ctx context.Context, subject wire.Subject) error {
	query := fromLeader()
	query.Set("subject", subject.Name)
	open, err := fetchIncidents(ctx, f.client, query, 0, io.Discard)
	if err != nil {
		return err
	}

	for _, in := range open.Incidents {
		if in.Subject != subject {
			continue
		}
		ended, _, err := dismiss(ctx, f.client, strconv.FormatUint(in.ID, 10), f.note)
		if err != nil {
			return err
		}
		f.Dismissed = append(f.Dismissed, *ended)
	}
	return nil
}

// describe returns a line for each thing that has been done.
func (f *forgetting) describe() string {
	var text strings.Builder
	if f.Forgotten {
		fmt.Fprintf(&text, "Removed %s from the owners.\n", render.Printable(f.Owner))
	}
	if f.Messages > 0 {
		fmt.Fprintf(&text, "Deleted %s for %s.\n", words.Count(f.Messages, "message"), render.Printable(f.Owner))
	}
	for _, s := range f.Expectations {
		text.WriteString(describeDeleted(s))
	}
	for _, in := range f.Dismissed {
		fmt.Fprintf(&text, "Incident %d has ended: %s.\n", in.ID, render.Printable(in.Summary))
	}
	return text.String()
}
