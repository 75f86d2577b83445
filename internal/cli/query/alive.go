// Package query holds the commands that read and watch the registry: alive, services, why,
// history, and watch with its hooks.
package query

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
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
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newAliveCmd(), newServicesCmd(), newWatchCmd(), newWhyCmd(), newHistoryCmd()}
}

// aliveCommand is rollcall alive.
type aliveCommand struct {
	command.Connection
	command.Output
	command.Consistency
	pastMoment
	tags, meta    []string
	prefix, state string
	flapping      bool
	limit         int
	cursor        string
	watch         bool
}

func newAliveCmd() *cobra.Command {
	var c aliveCommand
	cmd := &cobra.Command{
		Use:   "alive [SERVICE]",
		Short: "List who is alive; exit code 3 if nobody is",
		Long: "List who is alive, now or at a time in the past. The exit code is 3 if nobody is.\n" +
			"With --watch it goes on until Ctrl-C: on a terminal it redraws the list when it changes, elsewhere it prints a line for\n" +
			"each change.",
		Example: "  rollcall alive web\n  rollcall alive web --tag eu --meta zone=a -o json\n  rollcall alive web --watch\n" +
			"  rollcall alive web --at 2026-11-22T10:00:00Z\n  rollcall alive web --at 10m",
		SuggestFor: []string{"list", "ls", "ps", "status"},
		Args:       command.RequireArgs(0, 1, "[SERVICE]"),
		RunE:       func(cmd *cobra.Command, args []string) error { return c.listAlive(cmd, args) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.Consistency.AddFlags(cmd)
	c.pastMoment.addFlags(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&c.tags, "tag", nil, "only leases with this tag; may be repeated")
	f.StringArrayVar(&c.meta, "meta", nil, "only leases with this metadata, KEY=VALUE; may be repeated")
	f.StringVar(&c.prefix, "prefix", "", "only ids that begin with this text")
	f.StringVar(&c.state, "state", "", "only leases in this state: alive, draining or held")
	f.BoolVar(&c.flapping, "flapping", false, "only ids that have recently come and gone often; --flapping=false: only the others")
	f.IntVar(&c.limit, "limit", 0, "one page of at most this many leases, 1 to 1000, instead of all leases")
	f.StringVar(&c.cursor, "cursor", "", "the page that begins at this next_cursor of an earlier page, instead of all leases")
	f.BoolVar(&c.watch, "watch", false, "go on until Ctrl-C and show changes")
	return cmd
}

func (c *aliveCommand) listAlive(cmd *cobra.Command, args []string) error {
	if c.watch {
		if err := c.checkWatchFlags(cmd); err != nil {
			return err
		}
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query, err := c.query(args)
	if err != nil {
		return err
	}
	if cmd.Flags().Changed("flapping") {
		query.Set("flapping", strconv.FormatBool(c.flapping))
	}
	if c.watch {
		return c.watchLeases(cmd, r, args, query)
	}
	page, body, err := c.fetchLeases(cmd.Context(), r, query, cmd.ErrOrStderr())
	if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Code == wire.CodeCompacted && c.pastMoment.isSet() {
		return errors.New("compacted: the cluster no longer has the events of that time; it keeps them as long as its setting event-age says")
	}
	if err != nil {
		return err
	}
	if err := c.printPage(cmd.OutOrStdout(), page, body); err != nil {
		return err
	}
	if len(page.Alive) == 0 {
		return exit.NotAlivef("nobody %s alive%s", c.verb(), inService(args))
	}
	return nil
}

// verb returns the verb for "nobody … alive".
func (c *aliveCommand) verb() string {
	if c.pastMoment.isSet() {
		return "was"
	}
	return "is"
}

func inService(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return " in " + args[0]
}

func (c *aliveCommand) query(args []string) (url.Values, error) {
	q := url.Values{}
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
	command.SetUnlessEmpty(q, "state", c.state)
	command.SetUnlessEmpty(q, "cursor", c.cursor)
	if c.limit != 0 {
		q.Set("limit", strconv.Itoa(c.limit))
	}
	c.Consistency.AddToQuery(q)
	return q, c.pastMoment.addToQuery(q)
}

// fetchLeases returns one page of leases if the user asked for one, else all
// leases, and the JSON body to print. If the answer is old, it prints a warning.
func (c *aliveCommand) fetchLeases(ctx context.Context, r *command.Client, query url.Values, warnings io.Writer) (*wire.AlivePage, []byte, error) {
	onePage := c.limit != 0 || c.cursor != ""
	if !onePage {
		query.Set("limit", strconv.Itoa(wire.MaxLimit))
	}
	body, header, err := r.Call(ctx, command.Request{Path: wire.PathAlive, Query: query})
	if err != nil {
		return nil, nil, err
	}
	command.WarnOfStaleness(warnings, header)
	all, err := command.DecodeAnswer[wire.AlivePage](body)
	if err != nil || onePage || all.NextCursor == "" {
		return all, body, err
	}
	raw := &rawPage{Revision: all.Revision, Alive: []json.RawMessage{}}
	if err := raw.appendPage(body); err != nil {
		return nil, nil, err
	}
	for all.NextCursor != "" {
		query.Set("cursor", all.NextCursor)
		page, body, err := command.RequestJSON[wire.AlivePage](ctx, r, command.Request{Path: wire.PathAlive, Query: query})
		if err != nil {
			return nil, nil, err
		}
		if err := raw.appendPage(body); err != nil {
			return nil, nil, err
		}
		all.Alive, all.NextCursor = append(all.Alive, page.Alive...), page.NextCursor
	}
	body, err = json.Marshal(raw)
	return all, body, err
}

// rawPage joins pages into one body, with each lease exactly as the node sent it.
// The revision is that of the first page: later pages are at least as new.
type rawPage struct {
	Revision uint64            `json:"revision"`
	Count    int               `json:"count"`
	Alive    []json.RawMessage `json:"alive"`
}

// appendPage adds the leases of another page.
func (p *rawPage) appendPage(body []byte) error {
	var next rawPage
	if err := json.Unmarshal(body, &next); err != nil {
		return fmt.Errorf("decode the answer: %w", err)
	}
	p.Count += next.Count
	p.Alive = append(p.Alive, next.Alive...)
	return nil
}

func (c *aliveCommand) printPage(w io.Writer, page *wire.AlivePage, body []byte) error {
	switch {
	case c.WantsJSON():
		return render.PrintBody(w, body)
	case len(page.Alive) == 0:
		return nil
	case c.pastMoment.isSet():
		return printPastLeases(w, page, c.WantsWide())
	default:
		return printLeases(w, page.Alive, c.WantsWide())
	}
}

func printLeases(w io.Writer, leases []wire.Lease, wide bool) error {
	t := render.NewWideTable(w, wide, "ID", "SERVICE", "ADDRESS", "STATE", "EPOCH", "SEQ", "RENEWED", "EXPIRES IN", "TAGS")
	for i := range leases {
		l := &leases[i]
		t.AddRow(l.ID, l.Service, joinHostPort(l.Address, l.Port), stateText(l), strconv.FormatUint(l.Epoch, 10),
			strconv.FormatUint(l.Seq, 10), render.Milliseconds(sinceRenewal(l))+" ago", render.Milliseconds(l.ExpiresInMS), strings.Join(l.Tags, ","))
	}
	return t.Print()
}

// printPastLeases prints leases of the past, whose seq and timing are not known.
func printPastLeases(w io.Writer, page *wire.AlivePage, wide bool) error {
	fmt.Fprint(w, render.IfWide(wide, "as of revision %d\n\n", page.Revision))
	t := render.NewWideTable(w, wide, "ID", "SERVICE", "ADDRESS", "STATE", "EPOCH", "GRANTED", "TAGS")
	for i := range page.Alive {
		l := &page.Alive[i]
		t.AddRow(l.ID, l.Service, joinHostPort(l.Address, l.Port), stateText(l), strconv.FormatUint(l.Epoch, 10), render.Time(l.GrantedAt), strings.Join(l.Tags, ","))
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

func joinHostPort(host string, port int) string {
	if port == 0 {
		return host
	}
	return net.JoinHostPort(wire.BareHost(host), strconv.Itoa(port))
}

// checkWatchFlags returns an error for flags that --watch does not support: most
// filters, times in the past, and consistency, since a watch follows one node.
func (c *aliveCommand) checkWatchFlags(cmd *cobra.Command) error {
	for _, name := range []string{
		"meta", "state", "flapping", "limit", "cursor", "at", "at-revision", "consistency", "min-revision", "max-stale",
	} {
		if cmd.Flags().Changed(name) {
			return exit.Usagef("--watch and --%s exclude each other: --watch supports only SERVICE, --tag and --prefix", name)
		}
	}
	return nil
}

// watchLeases shows who is alive, and what changes, until Ctrl-C.
func (c *aliveCommand) watchLeases(cmd *cobra.Command, r *command.Client, args []string, query url.Values) error {
	q := clientsdk.WatchQuery{Prefix: c.prefix, Tags: c.tags}
	if len(args) > 0 {
		q.Service = args[0]
	}
	w := cmd.OutOrStdout()
	t := newChangePrinter(w, c.WantsWide())
	t.printList = func(_ uint64, leases []wire.Lease) error { return printLeases(w, leases, c.WantsWide()) }
	switch {
	case c.WantsJSON():
		return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), q, func(change *clientsdk.Change) error { return printChangeJSON(w, change) })
	case render.IsTerminal(w):
		return c.keepDrawingLeases(cmd, r, q, query)
	default:
		return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), q, t.printChange)
	}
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
			command.Sleep(ctx, minDrawInterval)
		}
	})
}

// drawLeases draws the list once, or an error message if no node answers.
func (c *aliveCommand) drawLeases(ctx context.Context, cmd *cobra.Command, r *command.Client, query url.Values) error {
	var b bytes.Buffer
	query.Del("cursor")
	page, _, err := c.fetchLeases(ctx, r, query, &b)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil && !clientsdk.IsRetryable(err):
		return err
	case err != nil:
		fmt.Fprintln(&b, "no answer at the moment:", render.Printable(err.Error()))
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

func (m *pastMoment) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&m.at, "at", "", "who was alive at this time: 2026-11-22T10:00:00Z, or 10m for ten minutes ago")
	f.Uint64Var(&m.revision, "at-revision", 0, "who was alive at this revision")
}

func (m *pastMoment) isSet() bool { return m.at != "" || m.revision != 0 }

func (m *pastMoment) addToQuery(q url.Values) error {
	if m.at != "" && m.revision != 0 {
		return exit.Usagef("--at and --at-revision exclude each other")
	}
	if m.revision != 0 {
		q.Set("at_revision", strconv.FormatUint(m.revision, 10))
	}
	if m.at == "" {
		return nil
	}
	at, err := parsePastTime(m.at, time.Now())
	if err != nil {
		return err
	}
	q.Set("at", at.UTC().Format(time.RFC3339Nano))
	return nil
}

// parsePastTime parses a time, or a duration before now.
func parsePastTime(text string, now time.Time) (time.Time, error) {
	if ago, err := flagparse.Duration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return time.Time{}, exit.Usagef("at %q: want a time such as 2026-11-22T10:00:00Z, or a duration such as 10m for ten minutes ago", text)
	}
	return at, nil
}
