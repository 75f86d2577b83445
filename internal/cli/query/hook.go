package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/webhook"
)

const (
	// eventGap is the type of the event that this command makes when events were missed.
	eventGap = "gap"

	// onDied and onCritical are values of --on that select events of several types.
	onDied     = "died"
	onCritical = "critical"

	// maxHookPause limits the pause between two tries, also if a receiver asks for more.
	maxHookPause = time.Minute

	// saveProgressEvery is how often the position is saved while no event is delivered.
	// Otherwise it would become too old for the cluster in quiet times.
	saveProgressEvery = 5 * time.Second
)

// hookEventTypes are the values of --on.
var hookEventTypes = []string{"registered", "updated", "draining", "held", "released", "left", "expired", "evicted", "replaced", onDied, onCritical, eventGap}

// hookFlags are the flags by which rollcall watch hands events to a command or a URL.
type hookFlags struct {
	on                       []string
	commands, posts          []string // as given; checkFlags allows one
	command, post, statePath string
	headerFile               string
	timeout, pause           time.Duration
	tries                    uint
	skipFailed, presence     bool
}

func (h *hookFlags) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&h.on, "on", nil, "only events of these types: "+strings.Join(hookEventTypes, ", ")+
		" (events were missed); died means expired, evicted or left as failed")
	f.BoolVar(&h.presence, "presence", false, "only one event when a person comes (online), and one when the person goes (offline)")
	f.Var(repeatable{&h.commands}, "exec", "run this shell command for each event, with the event as JSON on standard input")
	f.Var(repeatable{&h.posts}, "post", "post each event as JSON to this URL; @FILE reads the URL from a file")
	f.StringVar(&h.headerFile, "header-file", "", "add the headers in this file to each post, one NAME: VALUE per line")
	f.StringVar(&h.statePath, "state", "", "save the position in this file, and resume from it after a restart")
	f.DurationVar(&h.timeout, "hook-timeout", 30*time.Second, "timeout for each attempt of --exec or --post")
	f.DurationVar(&h.pause, "retry-pause", time.Second, "delay after the first failed attempt; it doubles up to 1m")
	f.UintVar(&h.tries, "tries", 10, "number of attempts per event before the command exits with 1; 0 means no limit, which is the default with --format")
	f.BoolVar(&h.skipFailed, "skip-failed", false, "after the last attempt, continue with the next event instead of exiting")
	command.AddPreRun(cmd, h.checkFlags)
}

// repeatable is a string flag that keeps all its values. It refuses none, since that error would quote a secret URL.
type repeatable struct{ values *[]string }

func (r repeatable) Set(value string) error { *r.values = append(*r.values, value); return nil }
func (repeatable) String() string           { return "" }
func (repeatable) Type() string             { return "string" }

func (h *hookFlags) hasTarget() bool { return h.command != "" || h.post != "" }
func (h *hookFlags) isUsed() bool {
	return h.hasTarget() || len(h.on) > 0 || h.statePath != "" || h.presence
}

func (h *hookFlags) wantsEvent(e *wire.Event) bool {
	return len(h.on) == 0 || slices.Contains(h.on, e.Type) ||
		e.Certificate.Died() && slices.Contains(h.on, onDied) || turnsCritical(e) && slices.Contains(h.on, onCritical)
}

// turnsCritical reports whether a check has turned critical, or a lease has begun with such a check.
func turnsCritical(e *wire.Event) bool {
	return e.Lease != nil && e.Lease.Check != nil && (e.Type == "draining" || e.Type == "registered" || e.Type == "replaced")
}

func (h *hookFlags) checkFlags(cmd *cobra.Command) error {
	if len(h.posts) > 1 || len(h.commands) > 1 {
		return exit.Usagef("--post and --exec can be given only once: run one watch for each receiver, each with its own --state")
	}
	h.on, h.post, h.command = command.TrimAll(h.on), strings.Join(h.posts, ""), strings.Join(h.commands, "")
	for name, value := range map[string]string{"on": strings.Join(h.on, ""), "exec": h.command, "post": h.post, "state": h.statePath, "header-file": h.headerFile} {
		if cmd.Flags().Changed(name) && strings.TrimSpace(value) == "" {
			return exit.Usagef("--%s is empty: give it a value, or leave it out", name)
		}
	}
	for _, eventType := range h.on {
		if !slices.Contains(hookEventTypes, eventType) {
			return exit.Usagef("--on %q: want some of %s", eventType, strings.Join(hookEventTypes, ", "))
		}
	}
	for _, name := range []string{"hook-timeout", "retry-pause", "tries", "skip-failed"} {
		if cmd.Flags().Changed(name) && !h.hasTarget() {
			return exit.Usagef("--%s needs --exec or --post", name)
		}
	}
	switch {
	case h.command != "" && h.post != "":
		return exit.Usagef("--exec and --post exclude each other: run one watch for each")
	case h.headerFile != "" && h.post == "":
		return exit.Usagef("--header-file needs --post")
	case h.timeout <= 0:
		return exit.Usagef("--hook-timeout must be more than 0")
	case h.pause <= 0 || h.pause > maxHookPause:
		return exit.Usagef("--retry-pause must be more than 0 and at most 1m")
	case h.skipFailed && h.tries == 0:
		return exit.Usagef("--skip-failed needs a last try: set --tries to 1 or more")
	case h.presence:
		return checkPresenceFlags(cmd)
	}
	return nil
}

// hookEvent is the JSON that a hook gets.
type hookEvent struct {
	wire.Event
	Text string `json:"text"` // what happened, for people
}

// newHookEvent adds the words to an event: those of rollcall why if the id is no longer alive.
func newHookEvent(e *wire.Event) *hookEvent {
	text := fmt.Sprintf("%s %s: %s.", e.ID, e.Type, describeEvent(e, false))
	if e.Certificate != nil && e.Lease == nil {
		text = strings.Join(explainEnd(e.Certificate, false), " ")
		if meta := e.Certificate.Meta; meta != nil && (*meta)[hostname.MetaKey] != "" {
			text += " It ran on " + (*meta)[hostname.MetaKey] + "."
		}
	}
	return &hookEvent{Event: *e, Text: render.Printable(text)}
}

// hookRunner delivers the events of one watch, one at a time. It has no queue: events wait
// in the cluster, and the SDK asks for them again if a node drops a slow watch.
type hookRunner struct {
	*hookFlags
	conn    *command.Connection
	errOut  io.Writer
	deliver deliverFunc
	state   *watchStateFile // nil without --state

	position *uint64 // all events up to this revision are done; nil until the watch has begun
	savedAt  time.Time
}

// runHook is rollcall watch with any of the hookFlags. Without a target it prints the events.
func (c *watchCommand) runHook(cmd *cobra.Command, r *command.Client, q clientsdk.WatchQuery, printChange func(*clientsdk.Change) error) (err error) {
	h := hookRunner{hookFlags: &c.hook, conn: &c.Connection, errOut: cmd.ErrOrStderr(), position: q.After}
	switch {
	case h.command != "":
		h.deliver = deliverToCommand(h.command, h.conn, cmd.OutOrStdout(), h.errOut)
	case h.post != "":
		target, err := h.openTarget()
		if err != nil {
			return err
		}
		h.deliver = deliverToURL(target)
	case h.presence:
		h.deliver = func(_ context.Context, e *hookEvent) error {
			return c.Printf(cmd.OutOrStdout(), e, "%s  %s%s\n", render.Time(e.At), e.Text, c.IfWide(" Revision %d.", e.Revision))
		}
	default:
		h.deliver = func(_ context.Context, e *hookEvent) error { return printChange(&clientsdk.Change{Event: e.Event}) }
	}
	if h.statePath != "" {
		filter := watchFilterText(c.NS, q, h.on)
		if h.presence {
			filter += " --presence"
		}
		if h.state, err = openWatchState(h.statePath, filter, maxPlainState+2*len(filter)); err != nil {
			return err
		}
		defer h.state.close()
		if err := h.state.resumeIn(&c.Connection); err != nil {
			return err
		}
		if h.state.Revision != nil { // it overrides --after, since a supervisor repeats the command line
			h.position = h.state.Revision
		}
	}
	ctx := cmd.Context()
	if err := checkReachable(ctx, r); err != nil {
		return err
	}
	if h.state != nil && h.state.Revision == nil {
		c.SettleNamespace(ctx) // --after is saved before the first request
	}

	for err == nil {
		err = h.followEvents(ctx, r, q)
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return h.savePosition()
	}
	return err
}

// followEvents delivers the events after the position. If a snapshot comes instead, it takes
// that revision as the position and returns nil. It does not read the further parts of the
// snapshot, because a watch that breaks among them loses its position.
func (h *hookRunner) followEvents(ctx context.Context, r *command.Client, q clientsdk.WatchQuery) error {
	q.After, q.Bookmarks = h.position, true
	if err := h.savePosition(); err != nil {
		return err
	}
	if h.position != nil {
		fmt.Fprintf(h.errOut, "rollcall: watching after revision %d\n", *h.position)
	}
	for change, err := range r.Watch(ctx, q) {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case change.Type == wire.EventSnapshot:
			return h.beginAt(ctx, change.Revision)
		case h.presence:
			err = h.handlePresence(ctx, &change.Event, q.Owners)
		default:
			err = h.handleEvent(ctx, newHookEvent(&change.Event))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// beginAt moves the position to the revision of a snapshot, and reports the gap if there was
// a position before.
func (h *hookRunner) beginAt(ctx context.Context, revision uint64) error {
	if h.position == nil {
		h.position = &revision
		return nil
	}
	gap := &hookEvent{
		Event: wire.Event{Revision: revision, Type: eventGap, NS: h.conn.Namespace(), At: wire.Time(time.Now().UnixMilli())},
		Text: fmt.Sprintf("Events between revisions %d and %d may have been missed: the cluster no longer keeps them all, "+
			"or was restored or bootstrapped again. rollcall alive lists the live leases.", *h.position, revision),
	}
	fmt.Fprintln(h.errOut, "rollcall:", gap.Text)
	return h.handleEvent(ctx, gap)
}

// handleEvent delivers an event if it is wanted, and then moves the position past it.
func (h *hookRunner) handleEvent(ctx context.Context, e *hookEvent) error {
	wanted := e.Type != wire.EventBookmark && h.wantsEvent(&e.Event)
	if wanted {
		if err := h.deliverWithRetries(ctx, e); err != nil {
			return err
		}
	}
	return h.advance(e.Revision, wanted)
}

// advance moves the position, and saves it at once after a delivery.
func (h *hookRunner) advance(revision uint64, delivered bool) error {
	h.position = &revision
	if delivered || time.Since(h.savedAt) >= saveProgressEvery {
		return h.savePosition()
	}
	return nil
}

func (h *hookRunner) savePosition() error {
	if h.state == nil || h.position == nil {
		return nil
	}
	h.savedAt, h.state.NS = time.Now(), h.conn.ChosenNamespace()
	return h.state.saveRevision(*h.position)
}

// deliverWithRetries returns nil when the event is confirmed, or skipped by --skip-failed.
func (h *hookRunner) deliverWithRetries(ctx context.Context, e *hookEvent) error {
	name := render.Printable(fmt.Sprintf("event %d (%s)", e.Revision, strings.TrimSpace(e.Type+" "+e.ID)))
	pauses := backoff.Exponential{First: h.pause, Max: maxHookPause}
	var goneSince time.Time // zero unless the last try found the destination gone
	for try, pause := uint(1), h.pause; ctx.Err() == nil; try, pause = try+1, pauses.Next(pause) {
		err := h.deliverOnce(ctx, e)
		switch {
		case err == nil || !h.hasTarget():
			return err
		case ctx.Err() != nil: // the same signal may have ended the hook, so the event is not skipped
			return context.Cause(ctx)
		case try == h.tries && h.skipFailed:
			fmt.Fprintf(h.errOut, "rollcall: %s failed %s and is skipped: %v\n", name, render.Times(uint64(try)), err)
			return nil
		case try == h.tries:
			return fmt.Errorf("%s failed %s: %w; repair the hook or add --skip-failed, and start again with %s",
				name, render.Times(uint64(try)), err, h.resumeFlag())
		}
		wait := pause
		refusal, refused := errors.AsType[*webhook.Refusal](err)
		if refused {
			wait = max(wait, min(refusal.RetryAfter, maxHookPause))
		}
		if refused && refusal.Gone() && h.tries == 0 { // with a limit, the watch soon exits and says why
			goneSince = cmp.Or(goneSince, time.Now())
			wait = max(wait, refusal.GonePause(time.Since(goneSince).Truncate(time.Second)))
		} else {
			goneSince = time.Time{}
		}
		fmt.Fprintf(h.errOut, "rollcall: %s failed: %v; next try in %s\n", name, err, wait)
		backoff.Sleep(ctx, wait)
	}
	return context.Cause(ctx)
}

// deliverOnce makes one try. The end of ctx does not interrupt it, so that an orderly restart
// does not repeat an event that was half done.
func (h *hookRunner) deliverOnce(ctx context.Context, e *hookEvent) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.timeout)
	defer cancel()
	err := h.deliver(ctx, e)
	if err != nil && ctx.Err() != nil && h.hasTarget() {
		return fmt.Errorf("it took longer than --hook-timeout %s", h.timeout)
	}
	return err
}

// resumeFlag names the flag with which a new watch goes on at the position.
func (h *hookRunner) resumeFlag() string {
	if h.state != nil {
		return "the same --state"
	}
	return fmt.Sprintf("--after %d", *h.position)
}
