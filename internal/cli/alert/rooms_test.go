package alert

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

func TestARoomDoesNotStandInForItsService(t *testing.T) {
	now := time.Now()
	visitor := wire.Lease{ID: wire.TicketPrefix("eve") + "tab", Service: "pay", Owner: "eve", State: stateAlive}
	device := wire.Lease{ID: "phone-17", Service: "pay", Owner: "bob", State: stateAlive}
	for _, owned := range []bool{false, true} {
		tr := newTracker(Rules{On: []string{"died"}, Owned: owned, Minimums: map[string]int{"pay": 5}, ForgetAfter: time.Hour}, State{}, 0, now)
		tr.apply(&clientsdk.Change{Event: wire.Event{Type: wire.EventSnapshot, Revision: 1}, Leases: []wire.Lease{visitor, device}}, now)
		tr.noteDeath(&wire.Certificate{ID: "7f3a", Service: "pay"}, now) // an id with a digit, like most prefixes
		second := visitor
		second.ID += "2"
		tr.applyEvent(&wire.Event{Type: "registered", Revision: 2, ID: second.ID, Service: "pay", Lease: &second}, now)

		if serving := tr.serving["pay"]; serving[visitor.ID] || serving[second.ID] || !serving[device.ID] {
			t.Errorf("with Owned %v, these count towards the minimum: %v", owned, serving)
		}
		if !tr.isDead("7f3a") {
			t.Errorf("with Owned %v, a visitor has replaced the dead instance", owned)
		}
	}
}
