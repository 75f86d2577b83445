// Package query holds the commands that read and watch the registry: alive, services, locks,
// owner, why, history, and watch with its hooks.
package query

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newAliveCmd(), newServicesCmd(), newLocksCmd(), newOwnerCmd(), newOwnersCmd(), newWatchCmd(), newWhyCmd(), newHistoryCmd()}
}

// aliveCommand is rollcall alive.
type aliveCommand struct {
	command.Remote
	command.Consistency
	pastMoment
	tags, meta    []string
	prefix, state string
	owner, parent string
	flapping      bool
	limit         int
	cursor        string
	watch         bool
}

func newAliveCmd() *cobra.Command {
	var c aliveCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "alive [SERVICE]",
		Short: "List the live leases; exit code 3 if there are none",
		Long: `List the live leases, now or at a time in the past. The exit code is 3 if there are none.
With SERVICE and --state it is also 3 if tickets have registered them all, because people in a room are no instances.
With -o wide, a column DETAIL follows if a lease is pinged or has a critical check. A lease with a critical check is
listed as draining; a last column HEALTH then calls it unhealthy.
With --watch the command runs until Ctrl-C: on a terminal it redraws the list, otherwise it prints a line per change.`,
		Example: "  rollcall alive web\n  rollcall alive web --tag eu --meta zone=a -o json\n  rollcall alive web --watch\n" +
			"  rollcall alive web --at 2026-11-22T10:00:00Z\n  rollcall alive web --at 10m",
		SuggestFor: []string{"list", "ls", "ps", "lease", "leases", "instances"},
	}, c.listAlive, &c.Consistency, &c.pastMoment)
	f := cmd.Flags()
	f.StringArrayVar(&c.tags, "tag", nil, "only leases with this tag; may be repeated")
	f.StringArrayVar(&c.meta, "meta", nil, "only leases with this metadata, KEY=VALUE; may be repeated")
	f.StringVar(&c.prefix, "prefix", "", "only ids with this prefix")
	f.StringVar(&c.owner, "owner", "", "only leases of this owner")
	f.StringVar(&c.parent, "parent", "", "only children of this id")
	f.StringVar(&c.state, "state", "", "only leases in this state: alive, draining or held")
	f.BoolVar(&c.flapping, "flapping", false, "only ids that have often come and gone recently; --flapping=false lists the others")
	f.IntVar(&c.limit, "limit", 0, "list one page of at most this many leases, 1 to 1000, instead of all")
	f.StringVar(&c.cursor, "cursor", "", "list the page at this next_cursor from an earlier page, instead of all leases")
	f.BoolVar(&c.watch, "watch", false, "keep showing changes until Ctrl-C")
	command.RefuseEmpty(cmd, "owner", "parent")
	return cmd
}

func (c *aliveCommand) listAlive(cmd *cobra.Command, r *command.Client, args []string) error {
	if err := c.checkWatchFlags(cmd); err != nil {
		return err
	}
	query, err := c.query(cmd, args)
	if err != nil {
		return err
	}
	if c.watch {
		return c.watchLeases(cmd, r, clientsdk.WatchQuery{Service: cmp.Or(args...), Prefix: c.prefix, Tags: c.tags, Owners: query["owner"]}, query)
	}

	isHealthTest := len(args) > 0 && query.Has("state") && !query.Has("owner")
	all, err := c.printList(cmd, r, query, isHealthTest)
	if errors.Is(err, wire.CodeCompacted) && c.pastMoment.isSet() {
		return errors.New("compacted: the cluster no longer has the events of that time; the setting event-age says how long it keeps them")
	}
	if err != nil {
		return err
	}

	command.Hint(cmd, func(ctx context.Context) []string {
		switch {
		case c.pastMoment.isSet():
		case cmp.Or(args...) != "" && areAllPinged(all.Alive):
			return hintAtServiceOfJobs(ctx, r, args[0])
		case len(all.Alive) > 0 && !c.WantsWide():
			return hintAtChecks(all.Alive)
		case len(all.Alive) == 0 && cmp.Or(args...) != "":
			return append(hintAtName(ctx, r, args[0]), hintAtWatchers(ctx, r, args[0])...)
		}
		return nil
	})
	foundService := len(args) > 0 && all.Count > 0
	if !foundService && !c.pastMoment.isSet() { // the hint is about the present
		c.HintAtScope(cmd, r, all.Count)
	}
	if isHealthTest && areAllByTickets(all.Alive) {
		return exit.NotAlivef("%s has no such instance: the listed leases belong to users in the room of that name", args[0])
	}
	if all.Count > 0 {
		return nil
	}

	message := "nobody is alive"
	if c.pastMoment.isSet() {
		message = "nobody was alive"
	}
	if len(args) > 0 {
		message += " in " + args[0]
	}
	return exit.NotAlivef("%s", message)
}

func (c *aliveCommand) query(cmd *cobra.Command, args []string) (url.Values, error) {
	q := c.Consistency.Query()
	for _, pair := range c.meta {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, exit.Usagef("meta %q: want KEY=VALUE", pair)
		}
		q.Add("meta."+key, value)
	}
	for _, tag := range c.tags {
		q.Add("tag", tag)
	}
	if len(args) > 0 {
		q.Set("service", args[0])
	}
	command.SetUnlessEmpty(q, "prefix", c.prefix)
	command.SetUnlessEmpty(q, "owner", c.owner)
	command.SetUnlessEmpty(q, "parent", c.parent)
	command.SetUnlessEmpty(q, "state", c.state)
	command.SetUnlessEmpty(q, "cursor", c.cursor)
	if c.limit != 0 {
		q.Set("limit", strconv.Itoa(c.limit))
	}
	if !c.wantsOnePage() {
		q.Set("limit", strconv.Itoa(wire.MaxLimit))
	}
	if cmd.Flags().Changed("flapping") {
		q.Set("flapping", strconv.FormatBool(c.flapping))
	}
	return q, c.pastMoment.addToQuery(cmd, q)
}

// wantsOnePage reports whether the user has asked for one page, and not for all leases.
func (c *aliveCommand) wantsOnePage() bool { return c.limit != 0 || c.cursor != "" }

// nextCursor returns the cursor of a page if the command reads on.
func (c *aliveCommand) nextCursor(cursor string) string {
	if c.wantsOnePage() {
		return ""
	}
	return cursor
}

// printList prints the leases, and returns them. With -o json it decodes them only if needsLeases is true.
func (c *aliveCommand) printList(cmd *cobra.Command, r *command.Client, query url.Values, needsLeases bool) (*wire.AlivePage, error) {
	if c.WantsJSON() {
		return c.printJSON(cmd, r, query, needsLeases)
	}

	all, err := c.fetchLeases(cmd.Context(), r, query, cmd.ErrOrStderr())
	switch {
	case err != nil || all.Count == 0:
		return all, err
	case c.pastMoment.isSet():
		return all, printPastLeases(cmd.OutOrStdout(), all, c.WantsWide())
	}
	return all, printLeases(cmd.OutOrStdout(), all.Alive, c.WantsWide())
}

// fetchLeases returns the leases for a table. The revision is that of the first page. If the response is
// stale, it prints a warning.
func (c *aliveCommand) fetchLeases(ctx context.Context, r *command.Client, query url.Values, warnings io.Writer) (all *wire.AlivePage, err error) {
	if !c.wantsOnePage() { // a cursor is valid only for the fields of its first page
		query.Set("fields", c.tableFields())
	}

	var lists [][]wire.Lease
	pages, err := command.FetchPages(ctx, r, wire.PathAlive, query, func(page *wire.AlivePage) string {
		all = cmp.Or(all, page)
		lists = append(lists, page.Alive)
		return c.nextCursor(page.NextCursor)
	})
	command.WarnOfStaleness(warnings, pages.Header)
	if err != nil {
		return nil, err
	}

	all.Alive = slices.Concat(lists...)
	all.Count = len(all.Alive)
	return all, nil
}

// tableFields returns the fields of a lease that the table, the hints and the exit code need. Meta and
// profiles can be most of a list.
func (c *aliveCommand) tableFields() string {
	const always = "id,service,address,port,state,held_reason,epoch,tags,owner"
	if c.pastMoment.isSet() {
		return always + ",granted_at"
	}
	return always + ",seq,ttl_ms,expires_in_ms,renewed_at,late,flapping,pinged,check"
}

// areAllByTickets reports whether there are leases, and tickets have registered them all.
func areAllByTickets(leases []wire.Lease) bool {
	return len(leases) > 0 && !slices.ContainsFunc(leases, func(l wire.Lease) bool { return !l.ByTicket() })
}

// printLeases prints a table of leases. A wide one has columns for details and health if a lease has some.
func printLeases(w io.Writer, leases []wire.Lease, wide bool) error {
	columns := []string{"ID", "SERVICE", "ADDRESS", "STATE", "EPOCH", "SEQ", "RENEWED", "EXPIRES IN", "TAGS"}
	if wide && slices.ContainsFunc(leases, func(l wire.Lease) bool { return detailText(&l) != "" }) {
		columns = append(columns, "DETAIL")
	}
	if wide && slices.ContainsFunc(leases, isUnhealthy) {
		columns = append(columns, "HEALTH")
	}
	t := render.NewWideTable(w, wide, columns...)
	for i := range leases {
		l := &leases[i]
		row := []string{
			l.ID, l.Service, wire.FormatAddress(l.Address, l.Port), stateText(l), strconv.FormatUint(l.Epoch, 10), strconv.FormatUint(l.Seq, 10),
			render.Milliseconds(sinceRenewal(l)) + " ago", render.Milliseconds(l.ExpiresInMS), strings.Join(l.Tags, ","), detailText(l), healthText(l),
		}
		t.AddRow(row[:len(columns)]...)
	}
	return t.Print()
}

func healthText(l *wire.Lease) string {
	if isUnhealthy(*l) {
		return thing.Unhealthy
	}
	return ""
}

func detailText(l *wire.Lease) string {
	if l.Pinged {
		return "pinged"
	}
	return describeCheck(l.Check)
}

// printPastLeases prints leases of the past, whose seq and timing are not known.
func printPastLeases(w io.Writer, page *wire.AlivePage, wide bool) error {
	fmt.Fprint(w, render.IfWide(wide, "as of revision %d\n\n", page.Revision))
	t := render.NewWideTable(w, wide, "ID", "SERVICE", "ADDRESS", "STATE", "EPOCH", "GRANTED", "TAGS")
	for i := range page.Alive {
		l := &page.Alive[i]
		t.AddRow(l.ID, l.Service, wire.FormatAddress(l.Address, l.Port), stateText(l), strconv.FormatUint(l.Epoch, 10), render.Time(l.GrantedAt), strings.Join(l.Tags, ","))
	}
	return t.Print()
}

// sinceRenewal returns how many milliseconds ago a lease was renewed. While the
// lease has time left, the answering node has measured that, and wall clocks do not
// matter. After the TTL, when the lease is late or held, only the wall clock tells.
func sinceRenewal(l *wire.Lease) int64 {
	age := max(l.TTLMS-l.ExpiresInMS, 0)
	if l.ExpiresInMS > 0 || l.RenewedAt == 0 {
		return age
	}
	return max(age, time.Now().UnixMilli()-int64(l.RenewedAt))
}

// stateText returns the state of a lease with the hints of the answering node, such
// as "alive, late".
func stateText(l *wire.Lease) string {
	state := l.State
	if l.HeldReason != "" {
		state += " (" + l.HeldReason + ")"
	}
	if l.Late {
		state += ", late"
	}
	if l.Flapping {
		state += ", flapping"
	}
	return state
}

// checkWatchFlags returns an error for flags that --watch does not support: most
// filters, times in the past, and consistency, since a watch follows one node.
func (c *aliveCommand) checkWatchFlags(cmd *cobra.Command) error {
	for _, name := range []string{
		"meta", "parent", "state", "flapping", "limit", "cursor", "at", "at-revision", "consistency", "min-revision", "max-stale",
	} {
		if c.watch && cmd.Flags().Changed(name) {
			return exit.Usagef("--watch and --%s exclude each other: --watch supports only SERVICE, --tag, --prefix and --owner", name)
		}
	}
	return nil
}

// watchLeases shows who is alive, and what changes, until Ctrl-C.
func (c *aliveCommand) watchLeases(cmd *cobra.Command, r *command.Client, q clientsdk.WatchQuery, query url.Values) error {
	w := cmd.OutOrStdout()
	if render.IsTerminal(w) && !c.WantsJSON() {
		return c.keepDrawingLeases(cmd, r, q, query)
	}
	t := newChangePrinter(w, c.Output)
	t.printList = func(_ uint64, leases []wire.Lease) error { return printLeases(w, leases, c.WantsWide()) }
	return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), q, t.printChange)
}

// keepDrawingLeases redraws the list after each change, and every maxDrawInterval
// because the ages in it grow.
func (c *aliveCommand) keepDrawingLeases(cmd *cobra.Command, r *command.Client, q clientsdk.WatchQuery, query url.Values) error {
	return drawWhileWatching(cmd, r, q, func(ctx context.Context, changed <-chan uint64) error {
		tick := time.NewTicker(maxDrawInterval)
		defer tick.Stop()
		for {
			select {
			case revision := <-changed:
				query.Set("min_revision", strconv.FormatUint(revision, 10))
			case <-tick.C:
			case <-ctx.Done():
				return nil
			}
			if err := c.drawLeases(ctx, cmd, r, query); err != nil {
				return err
			}
			backoff.Sleep(ctx, minDrawInterval)
		}
	})
}

// drawLeases draws the list once, or an error message if no node answers.
func (c *aliveCommand) drawLeases(ctx context.Context, cmd *cobra.Command, r *command.Client, query url.Values) error {
	var b bytes.Buffer
	page, err := c.fetchLeases(ctx, r, query, &b)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil && !clientsdk.IsRetryable(err):
		return err
	case err != nil:
		fmt.Fprintln(&b, "no response at the moment:", render.Printable(err.Error()))
	default:
		if err := printLeases(&b, page.Alive, c.WantsWide()); err != nil {
			return err
		}
	}
	return render.DrawScreen(cmd.OutOrStdout(), b.String())
}

// pastMoment holds the flags that ask for a time in the past.
type pastMoment struct {
	at       string
	revision uint64
}

func (m *pastMoment) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&m.at, "at", "", "list the leases that were alive at this time: '2026-11-22 10:00' in local time, or 10m for ten minutes ago")
	f.Uint64Var(&m.revision, "at-revision", 0, "list the leases that were alive at this revision")
}

func (m *pastMoment) isSet() bool { return m.at != "" || m.revision != 0 }

func (m *pastMoment) addToQuery(cmd *cobra.Command, q url.Values) error {
	if m.at != "" && m.revision != 0 {
		return exit.Usagef("--at and --at-revision exclude each other")
	}
	if m.revision != 0 {
		q.Set("at_revision", strconv.FormatUint(m.revision, 10))
	}
	if m.at == "" {
		return nil
	}
	at, err := flagparse.ClockOf(cmd).Past("--at", m.at)
	if err != nil {
		return err
	}
	q.Set("at", at.UTC().Format(time.RFC3339Nano))
	return nil
}
