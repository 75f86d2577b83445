package query

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// historyCommand is rollcall history.
type historyCommand struct {
	command.Remote
	command.Consistency
	limit  int
	cursor string
	watch  bool
}

func newHistoryCmd() *cobra.Command {
	var c historyCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "history ID",
		Short: "List the events of an id across all its epochs, newest first",
		Long: `List the events of an id across all its epochs, newest first, as far back as the cluster keeps events (see the setting
event-age). Of the time before that, it lists the ends whose end records are kept.
SILENT is the time since the last renewal, LATE the time since the TTL ran out, and JUDGE the leader that
expired the lease. DETAIL shows failures, missed pings and critical checks. The exit code is 3 if the cluster
does not know the id.
With --watch the command runs until Ctrl-C and prints a line for each new event.`,
		Example:    "  rollcall history web-1\n  rollcall history web-1 --limit 1000 -o json\n  rollcall history web-1 --watch",
		SuggestFor: []string{"events"},
	}, c.listHistory, &c.Consistency)
	cmd.Flags().IntVar(&c.limit, "limit", wire.DefaultLimit, "maximum number of events, 1 to 1000")
	cmd.Flags().StringVar(&c.cursor, "cursor", "", "list the older events at this next_cursor, which -o json prints")
	cmd.Flags().BoolVar(&c.watch, "watch", false, "keep printing new events until Ctrl-C")
	return cmd
}

func (c *historyCommand) listHistory(cmd *cobra.Command, r *command.Client, args []string) error {
	if c.watch && c.cursor != "" {
		return exit.Usagef("--watch and --cursor exclude each other: new events follow the first page, not an older one")
	}
	query, w := c.Query(), cmd.OutOrStdout()
	query.Set("limit", strconv.Itoa(c.limit))
	command.SetUnlessEmpty(query, "cursor", c.cursor)
	body, header, err := r.Call(cmd.Context(), command.Request{Path: command.LeasePath(args[0], "/history"), Query: query})
	if errors.Is(err, wire.CodeInvalidRequest) && lockname.IsFreeText(args[0]) {
		name := command.ShellWord(args[0]) + command.NSFlag(c.Namespace())
		return exit.WithCode(exit.Code(err), fmt.Errorf("%q is not the id of a lease. If it is a lock, rollcall status lock %s shows its state "+
			"and incidents, and rollcall locks %s the ids of its holders and waiters", args[0], name, name))
	}
	if err != nil {
		return r.HintAtLock(cmd.Context(), args[0], err)
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)
	err = c.Print(w, body, func(w io.Writer, wide bool) error {
		page, err := command.DecodeResponse[wire.HistoryPage](body)
		if err != nil {
			return err
		}
		events := slices.Concat(page.Events, page.EarlierEnds)
		return printHistory(w, events[:min(len(events), c.limit)], wide)
	})
	if err != nil {
		return err
	}
	warnOfDroppedEvents(cmd.ErrOrStderr(), args[0], body)
	if !c.watch {
		return nil
	}
	q := clientsdk.WatchQuery{ID: args[0], After: new(answerRevision(header))}
	return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), q, newChangePrinter(w, c.Output).printChange)
}

// warnOfDroppedEvents says so if the last page of a history does not reach back to a registration.
func warnOfDroppedEvents(w io.Writer, id string, body []byte) {
	page, err := command.DecodeResponse[wire.HistoryPage](body)
	if err != nil || page.NextCursor != "" {
		return
	}
	if n := len(page.Events); n == 0 || len(page.EarlierEnds) > 0 || page.Events[n-1].Type != "registered" {
		fmt.Fprintf(w, "rollcall: older events of %s are not kept (they were beyond the settings event-age and event-max, or a restore removed them); rollcall why says whether it is alive, or how it ended\n", render.Printable(id))
	}
}

// printHistory prints a table of events. It has a column for the service only if
// the service is not the same in all events, and one for details only if an event has some.
func printHistory(w io.Writer, events []wire.Event, wide bool) error {
	columns := []string{"AT (UTC)", "EVENT", "EPOCH", "TTL", "SILENT", "LATE", "JUDGE", "REVISION"}
	moved := slices.ContainsFunc(events, func(e wire.Event) bool { return e.Service != events[0].Service })
	if moved {
		columns = append(columns, "SERVICE")
	}
	troubled := slices.ContainsFunc(events, func(e wire.Event) bool { return describeTrouble(&e) != "" })
	if troubled {
		columns = append(columns, "DETAIL")
	}
	t := render.NewWideTable(w, wide, columns...)
	for i := range events {
		row := historyRow(&events[i])
		if moved {
			row = append(row, events[i].Service)
		}
		if troubled {
			row = append(row, describeTrouble(&events[i]))
		}
		t.AddRow(row...)
	}
	return t.Print()
}

// historyRow returns the cells of an event. Only the end of a lease has a time of
// silence, and only an expiry has a delay and a judge.
func historyRow(e *wire.Event) []string {
	ttl, silent, late, judge := "", "", "", ""
	switch c := e.Certificate; {
	case c != nil:
		ttl, silent = render.Milliseconds(c.TTLMS), render.Milliseconds(int64(c.LastRenewalAgeMS))
		if c.Cause == "expired" {
			late, judge = render.Milliseconds(int64(c.OverdueMS)), c.Judge
		}
	case e.Lease != nil:
		ttl = render.Milliseconds(e.Lease.TTLMS)
	}
	return []string{
		render.MillisecondCell(e.At), e.Type, strconv.FormatUint(e.Epoch, 10),
		ttl, silent, late, judge, strconv.FormatUint(e.Revision, 10),
	}
}
