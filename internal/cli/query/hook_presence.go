package query

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// The types of the events of --presence.
const (
	eventOnline  = "online"
	eventOffline = "offline"
)

// checkPresenceFlags refuses other kinds of output, and filters that could match a person's first
// device but not the last.
func checkPresenceFlags(cmd *cobra.Command) error {
	for _, name := range []string{"id", "prefix", "tag", "on", "view", "format"} {
		if cmd.Flags().Changed(name) {
			return exit.Usagef("--presence and --%s exclude each other", name)
		}
	}
	if cmd.Flags().NArg() > 0 {
		return exit.Usagef("--presence takes no SERVICE: it follows the namespace, or the people of --owner")
	}
	return nil
}

// presenceEvents returns the departure and the arrival in an event. It has both if one person
// takes over the id of another's last device. nil owners means everybody.
func presenceEvents(e *wire.Event, owners []string) (events []*hookEvent) {
	add := func(p wire.Event) {
		if owners == nil || slices.Contains(owners, p.Owner) {
			p.Revision, p.NS, p.ID, p.At = e.Revision, e.NS, e.ID, e.At
			events = append(events, &hookEvent{Event: p, Text: render.Printable(p.Owner + " is " + p.Type + ".")})
		}
	}
	if end := e.Certificate; e.OwnerLast && end != nil {
		add(wire.Event{Type: eventOffline, Owner: end.Owner, Service: end.Service, Epoch: end.Epoch, Certificate: end})
	}
	if e.OwnerFirst {
		add(wire.Event{Type: eventOnline, Owner: e.Owner, Service: e.Service, Epoch: e.Epoch, Lease: e.Lease})
	}
	return events
}

// handlePresence is handleEvent for --presence.
func (h *hookRunner) handlePresence(ctx context.Context, e *wire.Event, owners []string) error {
	events := presenceEvents(e, owners)
	if len(events) == 0 {
		return h.advance(e.Revision, false)
	}
	if len(events) == 2 && (h.state == nil || h.state.HalfDone != e.Revision) {
		if err := h.deliverWithRetries(ctx, events[0]); err != nil {
			return err
		}
		if h.state != nil {
			if err := h.state.saveHalfDone(*h.position, e.Revision); err != nil {
				return err
			}
		}
	}
	return h.handleEvent(ctx, events[len(events)-1])
}
