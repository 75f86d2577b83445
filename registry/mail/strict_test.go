package mail_test

import (
	"fmt"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

func newStrictMail(t *testing.T, limits mail.Limits) testbed.OwnerMail {
	b := testbed.NewOwnerMail(t)
	b.Expect(core.RulesTooOld, strictly(testbed.ToOwner("valve", 1)))
	b.Entry(&SetRules{Level: core.StrictRules})
	b.Entry(&Serve{Term: 1, Retention: Retention{Mail: limits}})
	return b
}

func strictly(c *Deliver) *Deliver {
	c.Strict = true
	return c
}

func TestStrictMessageHoldsBackEachDeviceSeparately(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	b.Expect(core.OK, testbed.DeviceGrant("a", "valve"))
	b.Deliver(strictly(testbed.ToOwner("valve", 1)), 1, 0)
	b.Deliver(testbed.ToOwner("valve", 2), 1, 0)
	b.Expect(core.OK, testbed.DeviceGrant("b", "valve"))
	b.Shows("a", 1)
	acknowledge(b, "a", 1)
	b.Shows("a", 2)
	b.Shows("b", 1)
}

func TestFailedStrictMessageDoesNotReachTheNextDevice(t *testing.T) {
	for name, fail := range map[string]Command{
		"dead":    &Nack{NS: "ns", ID: "a", Messages: testbed.MessageIDs(1)},
		"deleted": &DeleteMail{NS: "ns", Mailbox: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, mail.Limits{MaxAttempts: 1})
			b.Expect(core.OK, testbed.DeviceGrant("a", "valve"))
			b.Deliver(strictly(testbed.ToOwner("valve", 1)), 1, 0)
			b.Expect(core.OK, fail)
			b.Deliver(testbed.ToOwner("valve", 2), 1, 0)
			acknowledge(b, "a", 2)
			b.Expect(core.OK, testbed.DeviceGrant("b", "valve"))
			b.Shows("b")
		})
	}
}

func TestNothingOvertakesAStrictMessageThatDidNotFit(t *testing.T) {
	small := func(n int) *Deliver {
		c := testbed.ToOwner("valve", n)
		c.Body.Data = []byte("1")
		return c
	}
	for name, free := range map[string]Command{
		"ack":    &Ack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(9)},
		"delete": &DeleteMail{NS: "ns", Mailbox: "m"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newStrictMail(t, mail.Limits{Bytes: 15})
			b.Expect(core.OK, testbed.DeviceGrant("m", "valve"))
			b.Expect(core.OK, testbed.NewSend(9))
			b.Deliver(strictly(testbed.ToOwner("valve", 1)), 0, 1)
			b.Deliver(small(2), 0, 1)
			b.Expect(core.OK, free)
			b.Deliver(small(3), 1, 0)
			b.Shows("m", 1)
			acknowledge(b, "m", 1)
			b.Shows("m", 2, 3)
		})
	}
}

func TestMessageIsRefusedBeforeItsPredecessor(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	direct, room := testbed.NewSend(2), testbed.ToRoom(2)
	direct.After, room.After = testbed.MessageID(1), testbed.MessageID(1)
	b.WantCode(core.NoMessage, direct, room)
	b.WantCode(core.OK, testbed.NewSend(1), direct, testbed.ToRoom(1), room)
}

func TestMailboxRecordsLostRoomMessages(t *testing.T) {
	b := newStrictMail(t, mail.Limits{Messages: 1, MaxAttempts: 1})
	device := b.Expect(core.OK, testbed.DeviceGrant("m", "ann"))
	b.Join("m.1", device)
	misses := func(want []string, commands ...Command) {
		t.Helper()
		before := b.R.Revision()
		b.WantCode(core.OK, commands...)
		b.Check()
		var got []string
		for _, m := range b.R.Mail().Misses("ns", "m", before) {
			got = append(got, m.Service)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("missed %q, want %q", got, want)
		}
	}
	room, empty := []string{"room"}, &DeleteMail{NS: "ns", Mailbox: "m"}
	misses(nil, testbed.ToRoom(1))
	misses(room, testbed.ToRoom(2))
	misses(room, &Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1)})
	misses(nil, testbed.NewSend(3), empty, testbed.ToOwner("ann", 4), empty)
	misses(room, testbed.ToRoom(5), empty)

	many := []Command{testbed.NewSend(6)}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		c := testbed.ToRoom(7)
		c.Service = name
		many = append(many, &Grant{NS: "ns", ID: name, Spec: lease.Spec{Service: name, Parent: lease.Parent{ID: "m", Epoch: device.Lease.Epoch}}}, c)
	}
	misses([]string{"", "c", "d", "e"}, many...)
}

func TestOnlyAcksThatHoldNothingUpWaitForASharedCommit(t *testing.T) {
	b := newStrictMail(t, mail.Limits{})
	for i := range 100 {
		b.Entry(&Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 10_000, Spec: lease.Spec{Service: "room", OnClose: lease.OnClose{Leaves: i == 0}}})
	}
	for i, step := range []struct {
		command Command
		want    bool
	}{
		{testbed.ToRoom(1), true},
		{strictly(testbed.ToRoom(2)), false},
		{&Ack{NS: "ns", ID: "0", Messages: testbed.MessageIDs(1)}, false},
		{&Ack{NS: "ns", ID: "0", Messages: testbed.MessageIDs(2)}, false},
		{&Send{NS: "ns", ID: "0", TTL: 60_000}, false},
	} {
		if b.Expect(core.OK, step.command); b.R.IsSharedAck(&Ack{NS: "ns", ID: "0"}) != step.want || b.R.IsSharedAck(&Ack{NS: "ns", ID: "1"}) {
			t.Errorf("step %d: want %v", i, step.want)
		}
	}
}
