package registry

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
)

var annsTab = ticketid.Prefix("ann") + "d"

// newSharedName returns a bench whose name "room" has a ticket's membership and a bot.
func newSharedName(t *testing.T, rules uint32) ownerMail {
	b := ownerMail{newBenchAt(t, &SetRules{Level: rules})}
	b.join(annsTab+".room", b.expect(core.OK, deviceGrant(annsTab, "ann")))
	b.expect(core.OK, grantInRoom("bot", lease.Spec{Owner: "robot"}))
	return b
}

func grantInRoom(id string, spec lease.Spec) *Grant {
	spec.Service = "room"
	return &Grant{NS: "ns", ID: id, TTL: 10_000, Spec: spec}
}

func TestARoomAndAServiceShareNoMail(t *testing.T) {
	b := newSharedName(t, core.RoomRules)
	b.deliver(sentBy("token:t", toRoom(1)), 2, 0)

	b.expect(core.OK, grantInRoom("plain", lease.Spec{}))
	b.expect(core.OK, grantInRoom("owned", lease.Spec{Owner: "ann", Port: 80}))
	b.expect(core.OK, grantInRoom("valve", lease.Spec{Owner: "valve"}))
	b.deliver(sentBy("owner:ann", toRoom(2)), 2, 0)
	b.deliver(sentBy("token:t", toRoom(3)), 4, 0)
	b.deliver(toRoom(4), 4, 0)

	b.shows(annsTab, 1, 2)
	b.shows("bot", 1, 2, 3, 4)
	b.shows("plain", 3, 4)
	b.shows("owned", 3, 4)
	b.shows("valve", 3, 4)
}

func TestMailReachesAllLeasesOfANameBelowRoomRules(t *testing.T) {
	b := newSharedName(t, core.RoomRules-1)
	b.expect(core.OK, grantInRoom("plain", lease.Spec{}))
	b.deliver(sentBy("owner:ann", toRoom(1)), 3, 0)
	b.deliver(sentBy("token:t", toRoom(2)), 3, 0)
}

func TestARoomAndAServiceHaveTheirOwnLimitOfRecipients(t *testing.T) {
	crowd := func(grant func(name string) *Grant) *GrantBatch {
		batch := new(GrantBatch)
		for i := range mail.MaxRecipients {
			batch.Grants = append(batch.Grants, *grant(fmt.Sprint(i)))
		}
		return batch
	}

	b := newSharedName(t, core.RoomRules)
	b.expect(core.OK, grantInRoom("plain", lease.Spec{}))
	b.expect(core.OK, crowd(func(name string) *Grant { return grantInRoom(ticketid.Prefix(name)+"d", lease.Spec{Owner: name}) }))
	b.expect(core.TooManyRecipients, sentBy("owner:ann", toRoom(1)))
	b.deliver(sentBy("token:t", toRoom(2)), 2, 0)

	b = newSharedName(t, core.RoomRules)
	b.expect(core.OK, crowd(func(name string) *Grant { return grantInRoom(name, lease.Spec{}) }))
	b.deliver(sentBy("owner:ann", toRoom(1)), 2, 0)
	b.expect(core.TooManyRecipients, sentBy("token:t", toRoom(2)))
}

func TestRoomCountFollowsPorts(t *testing.T) {
	b := newSharedName(t, core.RoomRules)
	step := func(c Command, want presence.Count) Result {
		t.Helper()
		r := b.expect(core.OK, c)
		if got := b.r.Presence().RoomCount("ns", "room"); got != want {
			t.Fatalf("after %+v: got %+v, want %+v", c, got, want)
		}
		return r
	}

	step(grantInRoom("plain", lease.Spec{}), presence.Count{Leases: 2, Owners: 2})
	step(grantInRoom("bot-2", lease.Spec{Owner: "robot", Port: 80}), presence.Count{Leases: 2, Owners: 2})
	epoch := step(grantInRoom("eve", lease.Spec{Owner: "eva", Port: 80}), presence.Count{Leases: 2, Owners: 2}).Lease.Epoch
	step(&Patch{NS: "ns", ID: "eve", Epoch: epoch, Port: new(uint16(0))}, presence.Count{Leases: 3, Owners: 3})
	step(&Patch{NS: "ns", ID: "eve", Epoch: epoch, Port: new(uint16(81))}, presence.Count{Leases: 2, Owners: 2})
	step(&Evict{NS: "ns", ID: "eve"}, presence.Count{Leases: 2, Owners: 2})
	step(&Evict{NS: "ns", ID: "bot"}, presence.Count{Leases: 1, Owners: 1})
	step(grantInRoom("bot-2", lease.Spec{Owner: "robot"}), presence.Count{Leases: 2, Owners: 2})
}

func TestAMembershipDoesNotWriteTheMetaOfItsOwnersInstance(t *testing.T) {
	b := newSharedName(t, core.RoomRules)
	b.expect(core.OK, grantInRoom("owned", lease.Spec{Owner: "ann", Port: 80, Meta: []lease.Pair{{Key: "version", Value: "1"}}}))
	device := lease.Parent{ID: annsTab, Epoch: b.r.Leases().EpochOf("ns", annsTab)}
	b.expect(core.OK, grantInRoom(annsTab+".tab", lease.Spec{Parent: device, Meta: []lease.Pair{{Key: "version", Value: "2"}}}))

	if l, _ := b.r.Leases().Get("ns", "owned"); l.Spec.Meta[0].Value != "1" {
		t.Errorf("got the meta %v, want version 1", l.Spec.Meta)
	}
}
