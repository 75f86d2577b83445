package registry

import (
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
)

// newRetiredValve returns a bench on which the owner valve is offline, with one waiting message and one in its mailbox.
func newRetiredValve(t *testing.T) ownerMail {
	b := newOwnerMail(t)
	b.entry(&SetRules{Level: core.ForgetRules})

	device := deviceGrant("valve", "valve")
	device.Choice = &presence.Choice{Status: lease.StatusBusy}
	b.expect(core.OK, &Leave{NS: "ns", ID: "valve", Epoch: b.mustGrant(device).Epoch})
	b.deliver(toOwner("valve", 1), 0, 0)
	b.expect(core.OK, &Send{NS: "ns", ID: "valve", Message: messageID(2), TTL: 3_600_000})
	return b
}

var forgetValve = &ForgetOwner{NS: "ns", Owner: "valve", Mailbox: "valve"}

func TestForgottenOwnerLeavesNothingBehind(t *testing.T) {
	b := newRetiredValve(t)
	saved := b.saved()

	if done := b.expect(core.OK, forgetValve).Mail; done.Acked != 2 || done.Pending != 0 {
		t.Errorf("got %+v, want 2 deleted messages", done)
	}
	if before := b.r.Revision(); b.expect(core.Duplicate, forgetValve).Revision != before {
		t.Error("a repeat took a revision")
	}

	saved.flush(b.r.State)
	loaded, err := saved.loaded()
	if err != nil || loaded.Digest() != b.r.Digest() || loaded.presence.Len() != 0 {
		t.Fatalf("the stored state still has the owner, or differs: %v", err)
	}

	if l := b.mustGrant(deviceGrant("valve", "valve")); l.Spec.Person.Status != lease.StatusOnline {
		t.Errorf("the device returns as %v", l.Spec.Person.Status)
	}
	b.shows("valve")
}

func TestOwnerWithADeviceIsNotForgotten(t *testing.T) {
	b := newRetiredValve(t)
	device := deviceGrant("spare", "valve")
	device.Choice = &presence.Choice{Status: lease.StatusInvisible}
	b.mustGrant(device)

	if holder := b.expect(core.Taken, forgetValve).Lease; holder.ID != "spare" {
		t.Errorf("the refusal names %s", holder.ID)
	}
	b.waits("valve", 1)
	b.shows("valve", 2)
}

func TestForgettingSparesTheMailboxOfAnotherLease(t *testing.T) {
	b := newRetiredValve(t)
	other := b.mustGrant(&Grant{NS: "ns", ID: "valve", TTL: 10_000})

	b.expect(core.OK, forgetValve)
	b.waits("valve", 0)
	b.shows("valve", 2)

	b.expect(core.OK, &Leave{NS: "ns", ID: "valve", Epoch: other.Epoch})
	b.expect(core.Duplicate, forgetValve)
	b.shows("valve", 2)
}

func TestOwnerStaysListedUntilItsMailIsGone(t *testing.T) {
	b := newRetiredValve(t)
	var sends []Command
	for n := range mail.MaxDeleted {
		sends = append(sends, &Send{NS: "ns", ID: "valve", Message: messageID(3 + n), TTL: 3_600_000})
	}
	b.entry(sends...)

	for _, left := range []int{2, 0} {
		done := b.expect(core.OK, forgetValve).Mail
		if listed := b.r.Presence().Of("ns", "valve").LastSeen != 0; done.Pending != left || listed != (left > 0) {
			t.Errorf("got %+v and listed=%v, want %d left", done, listed, left)
		}
	}
}
