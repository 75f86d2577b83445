package query

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
)

func TestTroubleIsPutIntoWords(t *testing.T) {
	const text, shown = "a\x1b[2J\u202eb", "a\ufffd[2J\ufffdb"
	check := &wire.Check{Status: wire.CheckCritical, Output: text}
	for _, tt := range []struct {
		event            wire.Event
		why, line, alive string
	}{
		{
			event: wire.Event{Type: "left", Certificate: &wire.Certificate{Cause: "left", Failed: true, Reason: text}},
			why:   "is not alive: it failed: " + shown + ".", line: "failed: " + shown,
		},
		{
			event: wire.Event{Type: "left", Certificate: &wire.Certificate{Cause: "left", Failed: true, Reason: "oom", WithParent: true, Parent: &wire.Parent{ID: "p"}}},
			why:   "Its parent failed: oom.", line: "failed: oom",
		},
		{
			event: wire.Event{Type: "expired", Certificate: &wire.Certificate{Cause: "expired", Pinged: true}},
			why:   "is not alive: it missed its ping.", line: "missed its ping",
		},
		{
			event: wire.Event{Type: "expired", Certificate: &wire.Certificate{Cause: "expired", Check: check}},
			why:   "Its check was critical.\n  The check reported: " + shown, line: "check critical: " + shown,
		},
		{
			event: wire.Event{Type: "draining", Lease: &wire.Lease{State: "draining", Check: check}},
			why:   "is unhealthy: it is draining, because its check is critical.\n  The check reported: " + shown, line: "check critical: " + shown,
			alive: "check critical: " + shown,
		},
		{event: wire.Event{Type: "registered", Lease: &wire.Lease{State: "alive", Pinged: true}}, why: "Without another ping", alive: "pinged"},
	} {
		var why, history, watch, alive bytes.Buffer
		lease := wire.Lease{Certificate: tt.event.Certificate}
		if tt.event.Lease != nil {
			lease = *tt.event.Lease
		}
		printExplanation(&why, &lease, nil, wire.HistoryPage{}, false)
		for _, err := range []error{
			printHistory(&history, []wire.Event{tt.event}, false),
			newChangePrinter(&watch, command.Output{}).printChange(&clientsdk.Change{Event: tt.event}),
			printLeases(&alive, []wire.Lease{lease}, true),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		for got, want := range map[*bytes.Buffer]string{&why: tt.why, &history: tt.line, &watch: tt.line, &alive: tt.alive} {
			if !strings.Contains(got.String(), want) {
				t.Errorf("%q is not in\n%s", want, got)
			}
		}
	}
}

// Scripts read these columns by their positions.
func TestAliveKeepsItsColumnsForChecksAndPings(t *testing.T) {
	var plain, got bytes.Buffer
	leases := []wire.Lease{{ID: "a", State: "draining"}, {ID: "b", State: "alive"}}
	if err := printLeases(&plain, leases, false); err != nil {
		t.Fatal(err)
	}
	leases[0].Check, leases[1].Pinged = &wire.Check{Status: wire.CheckCritical, Output: "disk full"}, true
	if err := printLeases(&got, leases, false); err != nil || got.String() != plain.String() {
		t.Errorf("got\n%swant\n%serror: %v", &got, &plain, err)
	}
}
