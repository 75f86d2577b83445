// Package incidents has the commands that list and dismiss incidents, silence them, declare what
// is expected, manage jobs, retire machines, and forget owners.
package incidents

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Commands returns the commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newIncidentsCmd(), newSilenceCmd(), newExpectCmd(), newJobsCmd(), newRetireCmd(), newForgetCmd()}
}

// listCommand is rollcall incidents.
type listCommand struct {
	command.Remote
	command.Consistency
	all                     bool
	since, service, subject string
	limit                   int
}

func newIncidentsCmd() *cobra.Command {
	var c listCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "incidents [ID|NAME]",
		Short: "List open and past incidents, or show one",
		Long: `List the open incidents, the gravest first. With --all or --since, the ended ones follow, the latest first.
With ID, show that incident and its failures or mailboxes. An incident stays open until its subject has recovered, or until somebody dismisses it.
With NAME, list only the incidents of the service, machine, id, job, lock or device of that name. The exit code is 3 if nothing
has that name. For a name that is a number, use --subject.`,
		Example:           "  rollcall incidents\n  rollcall incidents --since 7d --service web\n  rollcall incidents 12\n  rollcall incidents orders/1042 --all\n  rollcall incidents dismiss 12 --reason 'scaled down'",
		SuggestFor:        []string{"alerts", "outages"},
		ValidArgsFunction: command.CompleteFirst(completeOpen),
	}, c.run, &c.Consistency)
	f := cmd.Flags()
	f.BoolVar(&c.all, "all", false, "list the ended incidents too")
	f.StringVar(&c.since, "since", "", "like --all, without those that ended before this time: '2026-11-22 10:00' in local time, or 7d for seven days ago")
	f.StringVar(&c.service, "service", "", "only the incidents of this service")
	f.StringVar(&c.subject, "subject", "", "only those of the machine, id, service or lock with this name")
	f.IntVar(&c.limit, "limit", wire.DefaultLimit, "how many incidents to list at most; 0 for no limit")
	command.RefuseEmpty(cmd, "since", "service", "subject")
	cmd.AddCommand(newDismissCmd())
	return cmd
}

func (c *listCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	switch {
	case len(args) == 0:
	case strings.Trim(args[0], "0123456789") == "":
		return c.show(cmd, r, args[0])
	case c.subject != "":
		return exit.Usagef("NAME and --subject exclude each other")
	default:
		c.subject = args[0]
	}

	if c.limit < 0 {
		return exit.Usagef("--limit %d: want 0 or more", c.limit)
	}
	query, what := c.Query(), "open incidents"
	command.SetUnlessEmpty(query, "service", c.service)
	command.SetUnlessEmpty(query, "subject", c.subject)
	if c.since != "" {
		since, err := flagparse.ClockOf(cmd).Past("--since", c.since)
		if err != nil {
			return err
		}
		query.Set("since", since.UTC().Format(time.RFC3339Nano))
	}
	if c.all || c.since != "" {
		query.Set("state", wire.IncidentsAll)
		what = "incidents"
	}
	list, err := fetchIncidents(cmd.Context(), r, query, c.limit, cmd.ErrOrStderr())
	if err != nil {
		return err
	}

	if len(args) == 0 {
		defer c.HintAtScope(cmd, r, len(list.Incidents))
	} else {
		things, err := r.ListThings(cmd.Context(), url.Values{"name": args})
		if c.service == "" && len(list.Incidents) == list.Total {
			defer command.Hint(cmd, func(ctx context.Context) []string {
				return append(hintAtOtherIncidents(things, list), hintAtJobs(ctx, r, args[0])...)
			})
		}
		if err == nil && len(things)+list.Total == 0 { // a typo must not read as good news
			c.HintAtScope(cmd, r, 0)
			return exit.NotAlivef("namespace %s has nothing named %q: rollcall status lists what it has", c.Namespace(), args[0])
		}
	}

	if more := list.Total - len(list.Incidents); more > 0 {
		defer fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: raise --limit to see %s\n", render.Count(uint64(more), "more incident"))
	}
	if len(list.Incidents) > 0 {
		return c.Print(cmd.OutOrStdout(), list, func(w io.Writer, wide bool) error { return printIncidents(w, list.Incidents, wide) })
	}
	if c.since+c.service+c.subject != "" {
		what = "such " + what
	}
	return c.Printf(cmd.OutOrStdout(), list, "Namespace %s has no %s.\n", c.Namespace(), what)
}

// fetch returns the response to a read, and warns if it is stale.
func fetch[T any](ctx context.Context, r *command.Client, path string, query url.Values, warnings io.Writer) (*T, error) {
	body, header, err := r.Call(ctx, command.Request{Path: path, Query: query})
	if err != nil {
		return nil, err
	}
	command.WarnOfStaleness(warnings, header)
	return command.DecodeResponse[T](body)
}

// fetchIncidents joins the pages of a list, up to a limit unless that is 0. It adds to the query.
func fetchIncidents(ctx context.Context, r *command.Client, query url.Values, limit int, warnings io.Writer) (*wire.Incidents, error) {
	list, seen := []wire.Incident{}, map[uint64]bool{}
	for offset := 0; ; offset, warnings = offset+wire.MaxLimit, io.Discard {
		size := wire.MaxLimit
		if limit > 0 {
			size = min(size, limit-offset)
		}
		query.Set("offset", strconv.Itoa(offset))
		query.Set("limit", strconv.Itoa(size))
		page, err := fetch[wire.Incidents](ctx, r, wire.PathIncidents, query, warnings)
		if err != nil {
			return nil, err
		}
		for _, in := range page.Incidents {
			if !seen[in.ID] { // a new incident moves the others to later pages
				list, seen[in.ID] = append(list, in), true
			}
		}
		if end := offset + size; end >= page.Total || end == limit {
			page.Incidents = list
			return page, nil
		}
	}
}

func printIncidents(w io.Writer, list []wire.Incident, wide bool) error {
	t := render.NewExtendedTable(w, wide, []string{"ID", "STATE", "SINCE (UTC)", "SUMMARY"}, "SEVERITY")
	for i := range list {
		in := &list[i]
		t.AddRow(strconv.FormatUint(in.ID, 10), stateOf(in), render.SecondCell(in.Since), in.Summary, in.Severity)
	}
	return t.Print()
}

func stateOf(in *wire.Incident) string {
	switch {
	case in.Outcome != "":
		return in.Outcome
	case in.Silenced:
		return "silenced"
	}
	return "open"
}

func (c *listCommand) show(cmd *cobra.Command, r *command.Client, id string) error {
	if c.all || c.since+c.service+c.subject != "" {
		return exit.Usagef("ID excludes --all, --since, --service and --subject")
	}
	if err := checkIDs(id); err != nil {
		return err
	}
	in, err := fetch[wire.Incident](cmd.Context(), r, wire.PathIncidents+"/"+id, c.Query(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if err := c.addMailboxes(cmd.Context(), r, in); err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), in, "%s", describeIncident(in))
}

// addMailboxes adds the further pages of an incident's mailboxes.
func (c *listCommand) addMailboxes(ctx context.Context, r *command.Client, in *wire.Incident) error {
	for in.UnlistedMailboxes > 0 {
		query := c.Query()
		query.Set("offset", strconv.Itoa(len(in.Mailboxes)))
		page, err := fetch[wire.Incident](ctx, r, fmt.Sprint(wire.PathIncidents, "/", in.ID), query, io.Discard)
		if err != nil || len(page.Mailboxes) == 0 {
			return err
		}

		in.Mailboxes = append(in.Mailboxes, page.Mailboxes...)
		in.UnlistedMailboxes = page.UnlistedMailboxes
	}
	return nil
}

func describeIncident(in *wire.Incident) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintln(&b, render.Printable(fmt.Sprintf(format, args...))) }
	line("Incident %d (%s): %s.", in.ID, stateOf(in), in.Summary)
	line("  Its severity is %s.", in.Severity)
	line("  It began at %s.", render.Time(in.Since))
	if in.Outcome != "" {
		line("  It ended at %s.", render.Time(in.EndedAt))
	}
	if d := in.Dismissal; d != nil && d.Reason != "" {
		line("  The reason for dismissing it: %s", d.Reason)
	}
	for _, f := range in.Failures {
		line("  - %s", f.Text)
		b.WriteString(render.QuoteOutput(f.Output))
		if f.Count > 1 {
			line("    It has failed %s.", render.Times(uint64(f.Count)))
		}
		if f.BackAt != 0 {
			line("    It came back at %s.", render.Time(f.BackAt))
		}
	}
	if in.Unlisted > 0 {
		line("  - and %s", render.Count(uint64(in.Unlisted), "more failure"))
	}
	if in.Advice != "" {
		line("  %s", in.Advice)
	}
	for _, box := range in.Mailboxes {
		line("  - mailbox %s: %s", box.ID, describeMailbox(box))
	}
	if in.UnlistedMailboxes > 0 {
		line("  - and %d more", in.UnlistedMailboxes)
	}
	return b.String()
}

// describeMailbox returns words such as "1 failing, 9 held back".
func describeMailbox(box wire.IncidentMailbox) string {
	var parts []string
	add := func(count int, state string) {
		if count > 0 {
			parts = append(parts, strconv.Itoa(count)+" "+state)
		}
	}

	add(box.Failing, "failing")
	add(box.Held, "held back")
	add(box.Dead, "dead")
	add(box.Expired, "expired unread")
	return strings.Join(parts, ", ")
}

func checkIDs(ids ...string) error {
	for _, id := range ids {
		if _, err := strconv.ParseUint(id, 10, 64); err != nil {
			return exit.Usagef("%q is not the number of an incident: rollcall incidents NAME finds it", id)
		}
	}
	return nil
}

func completeOpen(r *command.Client, cmd *cobra.Command, begin string) (ids []string) {
	list, err := fetchIncidents(cmd.Context(), r, url.Values{}, wire.DefaultLimit, io.Discard)
	if err != nil {
		return nil
	}
	for _, in := range list.Incidents {
		if id := strconv.FormatUint(in.ID, 10); strings.HasPrefix(id, begin) {
			ids = append(ids, id+"\t"+render.Printable(in.Summary))
		}
	}
	return ids
}
