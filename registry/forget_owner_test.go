package registry_test

import (
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
)

// newRetiredValve returns a bench on which the owner valve is offline, with one waiting message and one in its mailbox.
func newRetiredValve(t *testing.T) testbed.OwnerMail {
	b := testbed.NewOwnerMail(t)
	b.Entry(&SetRules{Level: core.ForgetRules})

	device := testbed.DeviceGrant("valve", "valve")
	device.Choice = &presence.Choice{Status: lease.StatusBusy}
	b.Expect(core.OK, &Leave{NS: "ns", ID: "valve", Epoch: b.MustGrant(device).Epoch})
	b.Deliver(testbed.ToOwner("valve", 1), 0, 0)
	b.Expect(core.OK, &Send{NS: "ns", ID: "valve", Message: testbed.MessageID(2), TTL: 3_600_000})
	return b
}

var forgetValve = &ForgetOwner{NS: "ns", Owner: "valve", Mailbox: "valve"}

func TestForgottenOwnerLeavesNothingBehind(t *testing.T) {
	b := newRetiredValve(t)
	saved := b.Saved()

	if done := b.Expect(core.OK, forgetValve).Mail; done.Acked != 2 || done.Pending != 0 {
		t.Errorf("got %+v, want 2 deleted messages", done)
	}
	if before := b.R.Revision(); b.Expect(core.Duplicate, forgetValve).Revision != before {
		t.Error("a repeat took a revision")
	}

	saved.Flush(b.R.State)
	loaded, err := saved.Loaded()
	if err != nil || loaded.Digest() != b.R.Digest() || loaded.Presence().Len() != 0 {
		t.Fatalf("the stored state still has the owner, or differs: %v", err)
	}

	if l := b.MustGrant(testbed.DeviceGrant("valve", "valve")); l.Spec.Person.Status != lease.StatusOnline {
		t.Errorf("the device returns as %v", l.Spec.Person.Status)
	}
	b.Shows("valve")
}

func TestOwnerWithADeviceIsNotForgotten(t *testing.T) {
	b := newRetiredValve(t)
	device := testbed.DeviceGrant("spare", "valve")
	device.Choice = &presence.Choice{Status: lease.StatusInvisible}
	b.MustGrant(device)

	if holder := b.Expect(core.Taken, forgetValve).Lease; holder.ID != "spare" {
		t.Errorf("the refusal names %s", holder.ID)
	}
	b.Waits("valve", 1)
	b.Shows("valve", 2)
}

func TestForgettingSparesTheMailboxOfAnotherLease(t *testing.T) {
	b := newRetiredValve(t)
	other := b.MustGrant(&Grant{NS: "ns", ID: "valve", TTL: 10_000})

	b.Expect(core.OK, forgetValve)
	b.Waits("valve", 0)
	b.Shows("valve", 2)

	b.Expect(core.OK, &Leave{NS: "ns", ID: "valve", Epoch: other.Epoch})
	b.Expect(core.Duplicate, forgetValve)
	b.Shows("valve", 2)
}

func TestOwnerStaysListedUntilItsMailIsGone(t *testing.T) {
	b := newRetiredValve(t)
	var sends []Command
	for n := range mail.MaxDeleted {
		sends = append(sends, &Send{NS: "ns", ID: "valve", Message: testbed.MessageID(3 + n), TTL: 3_600_000})
	}
	b.Entry(sends...)

	for _, left := range []int{2, 0} {
		done := b.Expect(core.OK, forgetValve).Mail
		if listed := b.R.Presence().Of("ns", "valve").LastSeen != 0; done.Pending != left || listed != (left > 0) {
			t.Errorf("got %+v and listed=%v, want %d left", done, listed, left)
		}
	}
}
