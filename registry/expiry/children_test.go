package expiry_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestChildLivesByItsParentsHeartbeatsOrItsOwnTTL(t *testing.T) {
	f := newFleet(t, 1)
	f.apply(&SetRules{Level: core.PresenceRules})
	parent := &lease.Lease{ID: "w0000", Epoch: f.epochs[0]}
	flag := testbed.ChildOf(parent, "flag", "room")
	flag.TTL = 600
	f.apply(testbed.ChildOf(parent, "member", "room"), flag)
	f.runFor(5 * time.Second)
	member, alive := f.R.Leases().Get("ns", "member")
	own, _ := f.R.Leases().Get("ns", "w0000")
	if !alive || member.TTL != own.TTL || member.RenewedAt != own.RenewedAt || f.R.Expiry().Remaining(member.Slot, f.Mono) != f.R.Expiry().Remaining(own.Slot, f.Mono) {
		t.Errorf("the child is %+v beside %+v", member, own)
	}
	if ended, _ := f.R.History().EndRecord("ns", "flag"); ended.Cause != lease.CauseExpired || ended.WithParent {
		t.Errorf("the flag ended as %+v", ended)
	}
}

func TestChildrenShareTheHoldOfTheirParentAndDoNotCountTowardsIt(t *testing.T) {
	rule := third
	rule.Service = ""
	f := newFleet(t, 20, rule)
	f.apply(&SetRules{Level: core.PresenceRules})
	for i := range 200 {
		c := testbed.ChildOf(&lease.Lease{ID: "w0000", Epoch: f.epochs[0]}, fmt.Sprint("c", i), "sensors")
		c.TTL = uint32(i%2) * 1000
		f.apply(c)
	}
	f.setSilent(0, 20, true)
	f.runFor(2 * time.Second)
	child, _ := f.R.Leases().Get("ns", "c1")
	if f.countEvents(history.EventHeld) != 220 || f.R.Leases().Len() != 220 || f.R.Leases().CountHeld() != 20 || !strings.HasPrefix(child.HeldReason, "20 of 20 ") {
		t.Fatalf("%d held of %d: %+v", f.countEvents(history.EventHeld), f.R.Leases().Len(), child)
	}
	if out := f.apply(&Renew{Beats: Beats{}.Append(child.Epoch, 1)}); len(out.Events) > 0 {
		t.Errorf("a child has released itself: %+v", out.Events)
	}
	f.setSilent(0, 20, false)
	f.runFor(time.Second)
	if f.countEvents(history.EventReleased) != 220 || f.R.Leases().Len() != 220 {
		t.Errorf("%d released, %d live", f.countEvents(history.EventReleased), f.R.Leases().Len())
	}
}
