package expiry_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

// newVisitedFleet returns a fleet whose first leases are 20 instances. 80 leases of tickets follow,
// in a room of the same name. The cluster is at the rules level that brought tickets.
func newVisitedFleet(t *testing.T, rule expiry.Protection) *fleet {
	t.Helper()
	f := newFleet(t, 20, rule)
	f.apply(&SetRules{Level: core.TicketRules})
	for i := range 80 {
		out := f.apply(&Grant{NS: "ns", ID: fmt.Sprint(ticketid.Prefix("eve"), i), TTL: 1000, Spec: lease.Spec{Service: "web", Owner: "eve"}})
		f.epochs, f.seqs, f.silent = append(f.epochs, out.Results[0].Lease.Epoch), append(f.seqs, 0), append(f.silent, false)
	}
	return f
}

func TestTheLeasesOfTicketsNeitherBeginNorPreventAHold(t *testing.T) {
	for _, service := range []string{"web", ""} {
		rule := third
		rule.Service = service

		f := newVisitedFleet(t, rule)
		f.setSilent(20, 100, true)
		f.runFor(1500 * ms)
		f.setSilent(0, 1, true)
		f.runFor(1500 * ms)
		f.checkCounts(0, 81, 0)

		f = newVisitedFleet(t, rule)
		f.setSilent(0, 7, true)
		f.runFor(1500 * ms)
		f.checkCounts(7, 0, 0)
	}
}

// A leader of an earlier release proposes such a Hold, which all replicas must apply alike.
func TestHeldLeasesOfTicketsExpireAndCountForNothing(t *testing.T) {
	f := newVisitedFleet(t, third)
	hold := &Hold{Term: CoreOf(f.R.State).Term, NS: "ns", Service: "web", MaxMS: 60_000}
	for _, epoch := range f.epochs[20:] {
		hold.Expirations = append(hold.Expirations, expiry.Expiration{Epoch: epoch})
	}
	f.setSilent(19, 100, true)
	if f.apply(hold); f.R.Leases().CountHeld() != 80 {
		t.Fatalf("%d leases are held, want 80", f.R.Leases().CountHeld())
	}
	f.runFor(2 * time.Second)
	f.checkCounts(80, 81, 0)
	if len(testbed.HoldsOf(f.R.State)) != 0 {
		t.Errorf("the hold remains: %v", testbed.HoldsOf(f.R.State))
	}
}

func TestContendersInTheIDSpaceOfTicketsPreventNoHold(t *testing.T) {
	rule := third
	rule.Service = ""
	f := newFleet(t, 20, rule)
	f.apply(&SetRules{Level: core.TicketRules})
	f.apply(&Contend{Grant: Grant{NS: "ns", ID: ticketid.Prefix("eve") + "lock:a", TTL: 60_000, Spec: lease.Spec{Owner: "eve"}, IfAbsent: true}, Limit: 1})
	f.setSilent(0, 20, true)
	f.runFor(1500 * ms)
	f.checkCounts(20, 0, 0)
}
