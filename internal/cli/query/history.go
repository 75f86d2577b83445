package query

import (
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// historyCommand is rollcall history.
type historyCommand struct {
	command.Connection
	command.Output
	command.Consistency
	limit  int
	cursor string
	watch  bool
}

func newHistoryCmd() *cobra.Command {
	var c historyCommand
	cmd := &cobra.Command{
		Use:   "history ID",
		Short: "List what happened to an id, newest first, over all its epochs",
		Long: "List what happened to an id, newest first, over all its epochs, as far back as the cluster keeps events (see the\n" +
			"setting event-age). SILENT is the time since the last renewal, LATE the time since the TTL had passed, and JUDGE the\n" +
			"leader that ended the lease. The exit code is 3 if the cluster does not know the id.\n" +
			"With --watch it goes on until Ctrl-C and prints a line for each new event.",
		Example: "  rollcall history web-1\n  rollcall history web-1 --limit 1000 -o json\n  rollcall history web-1 --watch",
		Args:    command.RequireArgs(1, 1, "ID"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.listHistory(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.Consistency.AddFlags(cmd)
	cmd.Flags().IntVar(&c.limit, "limit", wire.DefaultLimit, "at most this many events, 1 to 1000")
	cmd.Flags().StringVar(&c.cursor, "cursor", "", "the older events that begin at this next_cursor, which -o json prints")
	cmd.Flags().BoolVar(&c.watch, "watch", false, "go on until Ctrl-C and print new events")
	return cmd
}

func (c *historyCommand) listHistory(cmd *cobra.Command, id string) error {
	if c.watch && c.cursor != "" {
		return exit.Usagef("--watch and --cursor exclude each other: new events follow the first page, not an older one")
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query := url.Values{"limit": {strconv.Itoa(c.limit)}}
	command.SetUnlessEmpty(query, "cursor", c.cursor)
	c.Consistency.AddToQuery(query)
	body, header, err := r.Call(cmd.Context(), command.Request{Path: command.LeasePath(id, "/history"), Query: query})
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)
	if err := c.printPage(cmd.OutOrStdout(), body); err != nil || !c.watch {
		return err
	}
	return c.watchEvents(cmd, r, id, answerRevision(header))
}

func (c *historyCommand) printPage(w io.Writer, body []byte) error {
	if c.WantsJSON() {
		return render.PrintBody(w, body)
	}
	var page wire.HistoryPage
	if err := json.Unmarshal(body, &page); err != nil {
		return fmt.Errorf("decode the answer: %w", err)
	}
	return printHistory(w, page.Events, c.WantsWide())
}

// watchEvents prints the events of an id after a revision until Ctrl-C.
func (c *historyCommand) watchEvents(cmd *cobra.Command, r *command.Client, id string, revision uint64) error {
	w := cmd.OutOrStdout()
	printChange := newChangePrinter(w, c.WantsWide()).printChange
	if c.WantsJSON() {
		printChange = func(change *clientsdk.Change) error { return printChangeJSON(w, change) }
	}
	return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), clientsdk.WatchQuery{ID: id, After: &revision}, printChange)
}

// printHistory prints a table of events. It has a column for the service only if
// the service is not the same in all events.
func printHistory(w io.Writer, events []wire.Event, wide bool) error {
	columns := []string{"AT (UTC)", "EVENT", "EPOCH", "TTL", "SILENT", "LATE", "JUDGE", "REVISION"}
	moved := slices.ContainsFunc(events, func(e wire.Event) bool { return e.Service != events[0].Service })
	if moved {
		columns = append(columns, "SERVICE")
	}
	t := render.NewWideTable(w, wide, columns...)
	for i := range events {
		row := historyRow(&events[i])
		if moved {
			row = append(row, events[i].Service)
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
		e.At.Time().Format(render.TimeLayout), e.Type, strconv.FormatUint(e.Epoch, 10),
		ttl, silent, late, judge, strconv.FormatUint(e.Revision, 10),
	}
}
