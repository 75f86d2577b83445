package registry

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

func drawStrict(t *rapid.T) bool { return rapid.IntRange(0, 3).Draw(t, "strict") == 3 }

func newStrictMail(t *testing.T, limits mail.Limits) ownerMail {
	b := newOwnerMail(t)
	b.expect(core.RulesTooOld, strictly(toOwner("valve", 1)))
	b.entry(&SetRules{Level: core.StrictRules})
	b.entry(&Serve{Term: 1, Retention: Retention{Mail: limits}})
	return b
}

func strictly(c *Deliver) *Deliver {
	c.Strict = true
	return c
}

func TestStrictMessageHoldsBackEachDeviceSeparately(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	b.expect(core.OK, deviceGrant("a", "valve"))
	b.deliver(strictly(toOwner("valve", 1)), 1, 0)
	b.deliver(toOwner("valve", 2), 1, 0)
	b.expect(core.OK, deviceGrant("b", "valve"))
	b.shows("a", 1)
	b.acknowledge("a", 1)
	b.shows("a", 2)
	b.shows("b", 1)
}

func TestFailedStrictMessageDoesNotReachTheNextDevice(t *testing.T) {
	for name, fail := range map[string]Command{
		"dead":    &Nack{NS: "ns", ID: "a", Messages: messageIDs(1)},
		"deleted": &DeleteMail{NS: "ns", Mailbox: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, mail.Limits{MaxAttempts: 1})
			b.expect(core.OK, deviceGrant("a", "valve"))
			b.deliver(strictly(toOwner("valve", 1)), 1, 0)
			b.expect(core.OK, fail)
			b.deliver(toOwner("valve", 2), 1, 0)
			b.acknowledge("a", 2)
			b.expect(core.OK, deviceGrant("b", "valve"))
			b.shows("b")
		})
	}
}

func TestNothingOvertakesAStrictMessageThatDidNotFit(t *testing.T) {
	small := func(n int) *Deliver {
		c := toOwner("valve", n)
		c.Body.Data = []byte("1")
		return c
	}
	for name, free := range map[string]Command{
		"ack":    &Ack{NS: "ns", ID: "m", Messages: messageIDs(9)},
		"delete": &DeleteMail{NS: "ns", Mailbox: "m"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, mail.Limits{Bytes: 15})
			b.expect(core.OK, deviceGrant("m", "valve"))
			b.expect(core.OK, newSend(9))
			b.deliver(strictly(toOwner("valve", 1)), 0, 1)
			b.deliver(small(2), 0, 1)
			b.expect(core.OK, free)
			b.deliver(small(3), 1, 0)
			b.shows("m", 1)
			b.acknowledge("m", 1)
			b.shows("m", 2, 3)
		})
	}
}

func TestMessageIsRefusedBeforeItsPredecessor(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	direct, room := newSend(2), toRoom(2)
	direct.After, room.After = messageID(1), messageID(1)
	b.wantCode(core.NoMessage, direct, room)
	b.wantCode(core.OK, newSend(1), direct, toRoom(1), room)
}

func TestMailboxRecordsLostRoomMessages(t *testing.T) {
	b := newStrictMail(t, mail.Limits{Messages: 1, MaxAttempts: 1})
	device := b.expect(core.OK, deviceGrant("m", "ann"))
	b.join("m.1", device)
	misses := func(want []string, commands ...Command) {
		t.Helper()
		before := b.r.core.Revision
		b.wantCode(core.OK, commands...)
		b.check()
		var got []string
		for _, m := range b.r.Mail().Misses("ns", "m", before) {
			got = append(got, m.Service)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("missed %q, want %q", got, want)
		}
	}
	room, empty := []string{"room"}, &DeleteMail{NS: "ns", Mailbox: "m"}
	misses(nil, toRoom(1))
	misses(room, toRoom(2))
	misses(room, &Nack{NS: "ns", ID: "m", Messages: messageIDs(1)})
	misses(nil, newSend(3), empty, toOwner("ann", 4), empty)
	misses(room, toRoom(5), empty)

	many := []Command{newSend(6)}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		c := toRoom(7)
		c.Service = name
		many = append(many, &Grant{NS: "ns", ID: name, Spec: lease.Spec{Service: name, Parent: lease.Parent{ID: "m", Epoch: device.Lease.Epoch}}}, c)
	}
	misses([]string{"", "c", "d", "e"}, many...)
}

func TestOnlyAcksThatHoldNothingUpWaitForTheCrowd(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	for i := range 100 {
		b.entry(&Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 10_000, Spec: lease.Spec{Service: "room", OnClose: lease.OnClose{Leaves: i == 0}}})
	}
	for i, step := range []struct {
		command Command
		want    bool
	}{
		{toRoom(1), true},
		{strictly(toRoom(2)), false},
		{&Ack{NS: "ns", ID: "0", Messages: messageIDs(1)}, false},
		{&Ack{NS: "ns", ID: "0", Messages: messageIDs(2)}, false},
		{&Send{NS: "ns", ID: "0", TTL: 60_000}, false},
	} {
		if b.expect(core.OK, step.command); b.r.IsSharedAck(&Ack{NS: "ns", ID: "0"}) != step.want || b.r.IsSharedAck(&Ack{NS: "ns", ID: "1"}) {
			t.Errorf("step %d: want %v", i, step.want)
		}
	}
}
