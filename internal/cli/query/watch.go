package query

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// watchCommand is rollcall watch.
type watchCommand struct {
	command.Remote
	ids, prefix, view string
	owners, tags      []string
	after             uint64
	hook              hookFlags
	alerts            alertFlags
}

func newWatchCmd() *cobra.Command {
	var c watchCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "watch [SERVICE]",
		Short: "Print every change as it happens, until Ctrl-C",
		Long: `Print the live leases, and then a line for every change as it happens, once and in order, until Ctrl-C.
If the connection or the node fails, the watch resumes on another node and misses nothing. If the cluster no longer has
the missed events, or was bootstrapped again, the command says so and starts over with the live leases.
-o wide also prints epochs and revisions; -o json prints one snapshot or event per line.

--view owners prints only when one of the owners comes online or goes offline, and --view status also when one is away
or busy. --view count prints the numbers of leases and of owners in SERVICE, or in the namespace, whenever they change.

With --exec or --post it delivers each event as JSON to a command or a URL, one at a time, and retries on failure.
With --state it resumes after a restart where it stopped. These flags and --on omit the initial list of leases.

--presence reduces the events to one when a person comes (online) and one when the person goes (offline). Rooms, statuses
and further devices make none. People who are online at the first start are not reported.

With --post and --format it sends alerts instead of events, to Alertmanager, Slack or ntfy: deaths, critical checks,
crash loops, services below --min-instances, and their recoveries. It starts from the cluster's open incidents, and
follows its silences and dismissals. It groups what happens together, keeps trying while the receiver is down, and
raises an alert when it cannot reach the cluster.`,
		Example: "  rollcall watch web --tag eu\n  rollcall watch --id web-1 -o json\n  rollcall watch --after 3681569004873729\n" +
			"  rollcall watch --view owners --owner ann,bob\n  rollcall watch lobby --view count\n" +
			"  rollcall watch web --on died,gap --exec ./page-me --state web.state\n" +
			"  rollcall watch --presence --ns chat --post @backend.url --state presence.state\n" +
			"  rollcall watch --post @slack.url --format slack --min-instances web=3 --state alerts.state",
		SuggestFor: []string{"events", "tail", "follow"},
	}, c.watchRegistry, &c.hook, &c.alerts)
	f := cmd.Flags()
	f.StringVar(&c.ids, "id", "", "only this id, or up to 1000 comma-separated ids")
	f.StringArrayVar(&c.owners, "owner", nil, `only leases of these owners, up to 1000; comma-separated or repeated; ", " and "\," belong to a name`)
	f.StringVar(&c.view, "view", wire.ViewLeases, "what to print: leases, count, or with --owner also owners or status")
	f.StringVar(&c.prefix, "prefix", "", "only ids with this prefix")
	f.StringArrayVar(&c.tags, "tag", nil, "only leases that have this tag before or after the change; may be repeated")
	f.Uint64Var(&c.after, "after", 0, "start with the first change after this revision instead of the live leases; 0 starts with the oldest event")
	command.AddPreRun(cmd, func(cmd *cobra.Command) error {
		if c.hook.isUsed() { // nobody sits in front of a hook, so its log must show a lost connection
			c.LogWarnings(cmd)
		} else if c.TokenFile == "" { // with a token file, the connection has a log already
			c.PrintWarnings(cmd)
		}
		return nil
	})
	return cmd
}

func (c *watchCommand) watchRegistry(cmd *cobra.Command, r *command.Client, args []string) error {
	if c.owners = splitOwners(c.owners); c.owners == nil && cmd.Flags().Changed("owner") {
		return exit.Usagef("--owner is empty: give it a value, or leave it out")
	}
	if c.view != wire.ViewLeases {
		return c.watchView(cmd, r, cmp.Or(args...))
	}
	q := clientsdk.WatchQuery{Service: cmp.Or(args...), Owners: c.owners, Prefix: c.prefix, Tags: c.tags}
	if c.ids != "" {
		q.IDs = strings.Split(c.ids, ",")
	}
	if cmd.Flags().Changed("after") {
		q.After = &c.after
	}
	if c.alerts.format != "" {
		return c.runNotifier(cmd, r, q)
	}
	printChange := newChangePrinter(cmd.OutOrStdout(), c.Output).printChange
	if c.hook.isUsed() {
		return c.runHook(cmd, r, q, printChange)
	}
	return watchChanges(cmd.Context(), r, cmd.ErrOrStderr(), q, printChange)
}

// watchChanges calls handle with every change until ctx is done, which is not an
// error: the user has pressed Ctrl-C.
func watchChanges(ctx context.Context, r *command.Client, errOut io.Writer, q clientsdk.WatchQuery, handle func(*clientsdk.Change) error) error {
	if err := checkReachable(ctx, r); err != nil {
		return err
	}
	for change, err := range r.Watch(ctx, q) {
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case change.Restarted:
			fmt.Fprintln(errOut, "rollcall: the watch starts over with the live leases: the cluster no longer keeps the missed events, was restored, or was bootstrapped again")
		}
		if err := handle(&change); err != nil {
			return err
		}
	}
	return nil
}

// checkReachable returns an error if no node answers. Without it a watch of a wrong
// address would try for ever and say nothing.
func checkReachable(ctx context.Context, r *command.Client) error {
	_, _, err := r.Call(ctx, command.Request{Path: wire.PathHealth})
	if _, fromProxy := errors.AsType[*transport.StatusError](err); fromProxy && !clientsdk.IsRetryable(err) { // a proxy may not expose /healthz
		_, _, err = r.Call(ctx, command.Request{Path: wire.PathAlive, Query: url.Values{"limit": {"1"}}})
	}
	return err
}

// maxKnownLeases is how many leases a changePrinter remembers. For other leases it
// prints the new values of a change, but not the old ones.
const maxKnownLeases = 100_000

// changePrinter prints changes, as sentences or as lines of JSON. It remembers leases, so that it can say
// what an update has changed.
type changePrinter struct {
	w         io.Writer
	asJSON    bool
	wide      bool                  // also print epochs and revisions
	known     map[string]wire.Lease // by id
	snapshot  []wire.Lease          // the parts of a snapshot that have arrived, until the last one has
	printList func(revision uint64, leases []wire.Lease) error
}

func newChangePrinter(w io.Writer, o command.Output) *changePrinter {
	t := &changePrinter{w: w, asJSON: o.WantsJSON(), wide: o.WantsWide(), known: make(map[string]wire.Lease)}
	t.printList = t.printSnapshotLines
	return t
}

func (t *changePrinter) printChange(c *clientsdk.Change) error {
	switch snapshot := c.Type == wire.EventSnapshot; {
	case snapshot && t.asJSON:
		return render.PrintJSON(t.w, wire.Snapshot{Revision: c.Revision, Type: c.Type, Leases: c.Leases, More: c.More})
	case t.asJSON:
		return render.PrintJSON(t.w, c.Event)
	case snapshot:
		return t.addSnapshot(c)
	}
	line := t.eventLine(&c.Event)
	t.rememberLease(&c.Event)
	return printLine(t.w, line)
}

// addSnapshot collects the parts of a snapshot, and prints the list when the last
// part has arrived.
func (t *changePrinter) addSnapshot(c *clientsdk.Change) error {
	if t.snapshot = append(t.snapshot, c.Leases...); c.More {
		return nil
	}
	leases := t.snapshot
	t.snapshot = nil
	clear(t.known)
	for i := range leases[:min(len(leases), maxKnownLeases)] {
		t.known[leases[i].ID] = leases[i]
	}
	return t.printList(c.Revision, leases)
}

// printSnapshotLines prints how many leases are alive, and a line for each.
func (t *changePrinter) printSnapshotLines(revision uint64, leases []wire.Lease) error {
	if err := printLine(t.w, fmt.Sprintf("%d alive", len(leases))+render.IfWide(t.wide, " as of revision %d", revision)); err != nil {
		return err
	}
	for i := range leases {
		l := &leases[i]
		if err := printLine(t.w, "  "+joinColumns(stateText(l), l.ID, l.Service, wire.FormatAddress(l.Address, l.Port))); err != nil {
			return err
		}
	}
	return nil
}

func printLine(w io.Writer, line string) error {
	return render.PrintText(w, []byte(render.Printable(line)+"\n"))
}

// rememberLease keeps the lease as it is after an event.
func (t *changePrinter) rememberLease(e *wire.Event) {
	switch {
	case e.Lease == nil || e.LeavesFilter:
		delete(t.known, e.ID)
	case len(t.known) < maxKnownLeases:
		t.known[e.ID] = *e.Lease
	}
}

// eventLine formats an event: its time, its type, the id, the service and details.
func (t *changePrinter) eventLine(e *wire.Event) string {
	words := describeEvent(e, t.wide)
	if before, ok := t.known[e.ID]; ok && e.Type == "updated" && e.Lease != nil {
		words = afterTrouble(e, describeUpdate(&before, e.Lease))
	}
	if e.OwnerLast && e.Certificate != nil {
		words += "; " + e.Certificate.Owner + " is offline"
	}
	if e.OwnerFirst {
		words += "; " + e.Owner + " is online"
	}
	if e.LeavesFilter {
		words += ", which no longer matches the filter"
	}
	return joinColumns(render.Time(e.At), fmt.Sprintf("%-10s", e.Type), e.ID, e.Service, joinPhrases(words, render.IfWide(t.wide, "revision %d", e.Revision)))
}

// joinColumns joins the texts that are not empty by two spaces.
func joinColumns(parts ...string) string {
	return joinNonEmpty("  ", parts)
}

// describeEvent says what happened, as far as the event itself tells. What an
// update has changed is known only by comparing: see describeUpdate.
func describeEvent(e *wire.Event, wide bool) string { return afterTrouble(e, describeType(e, wide)) }

func describeType(e *wire.Event, wide bool) string {
	lease := "it"
	if wide {
		lease = fmt.Sprintf("epoch %d", e.Epoch)
	}
	switch {
	case e.Type == "replaced" && e.Certificate != nil && wide:
		return fmt.Sprintf("%s took over from epoch %d%s", lease, e.Certificate.Epoch, addressText(e.Lease))
	case e.Type == "replaced" && e.Certificate != nil:
		return "a newer registration took over" + addressText(e.Lease)
	case e.Certificate != nil:
		return describeEnd(e.Certificate, wide)
	case e.Type == "draining":
		return lease + " should get no new work"
	case e.Type == "held" && e.Lease != nil:
		return lease + " is held although its TTL has passed: " + e.Lease.HeldReason
	case e.Type == "released":
		return lease + " is no longer held"
	case e.Lease != nil && e.Lease.Parent != nil:
		return joinPhrases(render.IfWide(wide, "epoch %d", e.Epoch), "child of "+e.Lease.Parent.ID+addressText(e.Lease), tagsText(e.Lease))
	case e.Lease != nil:
		return joinPhrases(render.IfWide(wide, "epoch %d", e.Epoch), "TTL "+render.Milliseconds(e.Lease.TTLMS)+addressText(e.Lease), tagsText(e.Lease))
	}
	return ""
}

// describeEnd says why and when a lease ended, from its certificate.
func describeEnd(c *wire.Certificate, wide bool) string {
	if c.WithParent && c.Parent != nil {
		return joinPhrases(render.IfWide(wide, "epoch %d", c.Epoch), "with its parent "+c.Parent.ID)
	}
	age := render.Milliseconds(int64(c.LastRenewalAgeMS))
	lastSign := "registered " + age + " before, never renewed"
	switch {
	case c.Pinged && c.Failed: // the last ping was the failure
		lastSign = ""
	case c.Pinged:
		lastSign = "last pinged " + age + " before"
	case c.LastSeq > 0:
		lastSign = fmt.Sprintf("last renewed %s before, with seq %d", age, c.LastSeq)
	}
	if c.Cause != "expired" {
		return joinPhrases(render.IfWide(wide, "epoch %d", c.Epoch), lastSign)
	}
	words := fmt.Sprintf("%s; TTL %s, ended %s late by %s",
		joinPhrases(render.IfWide(wide, "epoch %d", c.Epoch), lastSign), render.Milliseconds(c.TTLMS), render.Milliseconds(int64(c.OverdueMS)), c.Judge)
	if c.JudgeStallMS > 0 {
		words += ", which had stalled for " + render.Milliseconds(int64(c.JudgeStallMS))
	}
	return words
}

// addressText returns " at HOST:PORT", or "" for a lease without an address.
func addressText(l *wire.Lease) string {
	if l == nil || l.Address == "" && l.Port == 0 {
		return ""
	}
	return " at " + wire.FormatAddress(l.Address, l.Port)
}

func profileText(l *wire.Lease) string {
	text, _ := json.Marshal(l.Profile) // it was decoded from JSON
	return string(text)
}

func tagsText(l *wire.Lease) string {
	if len(l.Tags) == 0 {
		return ""
	}
	return "tags " + strings.Join(l.Tags, " ")
}

// joinNonEmpty joins the texts that are not empty.
func joinNonEmpty(separator string, parts []string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), separator)
}

// describeUpdate says what an update changed in a lease.
func describeUpdate(before, after *wire.Lease) string {
	changed := func(name, was, is string) string {
		if was == is {
			return ""
		}
		return name + " " + cmp.Or(is, "none") + " (was " + cmp.Or(was, "none") + ")"
	}
	var cleared string
	if before.Check != nil && after.Check == nil {
		cleared = "check cleared"
	}
	return joinPhrases(
		changed("state", before.State, after.State),
		cleared,
		changed("status", cmp.Or(before.Status, wire.StatusOnline), cmp.Or(after.Status, wire.StatusOnline)),
		changed("idle", fmt.Sprint(before.Idle), fmt.Sprint(after.Idle)),
		changed("profile", profileText(before), profileText(after)),
		changed("address", wire.FormatAddress(before.Address, before.Port), wire.FormatAddress(after.Address, after.Port)),
		changed("tags", strings.Join(before.Tags, " "), strings.Join(after.Tags, " ")),
		changed("meta", render.Meta(before.Meta), render.Meta(after.Meta)),
	)
}

// joinPhrases joins the texts that are not empty by commas.
func joinPhrases(parts ...string) string {
	return joinNonEmpty(", ", parts)
}
