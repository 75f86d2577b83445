package registry

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

var someSender = rapid.SampledFrom([]string{"", "", "", "owner:ann", "owner:ann", "token:t"})

// drawSenderCommand draws the commands that SenderRules has added.
func drawSenderCommand(t *rapid.T, ns, id string) Command {
	switch rapid.IntRange(0, 4).Draw(t, "of senders") {
	case 0:
		return &DeleteMail{NS: ns, Mailbox: id}
	case 1:
		return &DeleteMail{NS: ns, Owner: someRecipient.Draw(t, "owner")}
	case 2:
		return &DeleteMail{NS: ns, Sender: someSender.Draw(t, "sender")}
	}
	return &LimitOwnerMail{Bytes: rapid.SampledFrom([]uint64{5 * mail.ChargeOverhead, 3 * mail.ChargeOverhead, 0}).Draw(t, "limit")}
}

// each is the charge for a message or copy of toOwner and toRoom.
const each = 10 + mail.ChargeOverhead

// newSenderMail returns a bench on which an owner may have that many messages and copies.
func newSenderMail(t *testing.T, messages uint64) ownerMail {
	b := newOwnerMail(t)
	b.entry(&SetRules{Level: core.SenderRules}, &LimitOwnerMail{Bytes: messages * each})
	return b
}

func sentBy(sender string, c *Deliver) *Deliver {
	c.Sender = sender
	return c
}

// enter registers devices of an owner in the room.
func (b ownerMail) enter(owner string, ids ...string) {
	b.t.Helper()
	for _, id := range ids {
		b.expect(core.OK, &Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner, Service: "room"}})
	}
}

// uses checks the number of messages of each name that a scan finds.
func (b ownerMail) uses(scan func(*mail.Reader, int, []mail.Usage) ([]mail.Usage, int, bool), want string) {
	b.t.Helper()
	found, _, _ := scan(b.r.Mail(), 0, nil)
	var got []string
	for _, u := range found {
		got = append(got, fmt.Sprint(u.Name, "=", u.Messages))
		if u.Bytes != uint64(u.Messages)*each {
			b.t.Fatalf("%+v has the wrong size", u)
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		b.t.Fatalf("usage %q, want %q", got, want)
	}
}

func (b ownerMail) charges(want string) {
	b.t.Helper()
	b.uses((*mail.Reader).ScanSenders, want)
}

func (b ownerMail) hasGap(id string, want bool) {
	b.t.Helper()
	if gap := b.r.Mail().Messages("ns", id, 0, 100, b.r.core.ClusterMS).Gap; (gap != nil) != want {
		b.t.Fatalf("%s sees the gap %v", id, gap)
	}
}

func TestChargeLastsAsLongAsTheCopy(t *testing.T) {
	b := newSenderMail(t, 100)
	b.limits(mail.Limits{MaxAttempts: 1})
	b.enter("bob", "phone", "tab", "desk")
	brief := sentBy("token:t", toRoom(1))
	brief.TTL = 60_000
	b.deliver(brief, 3, 0)
	b.deliver(sentBy("owner:ann", toOwner("bob", 2)), 3, 0)
	b.deliver(toOwner("cy", 3), 0, 0)
	b.enter("bob", "late")
	b.charges("=1 owner:ann=5 token:t=3")
	b.uses((*mail.Reader).ScanRecipients, "bob=1 bob=1 bob=2 bob=2 bob=2 cy=1")

	b.expect(core.OK, &Nack{NS: "ns", ID: "tab", Messages: messageIDs(2)})
	b.restart(b.saved(), Restoration{At: Position{b.at.Index + 1, 1}, ClusterID: "other"})
	b.charges("=1 owner:ann=5 token:t=3")
	b.expect(core.OK, &Requeue{NS: "ns", ID: "tab", Message: messageID(2)})
	b.charges("=1 owner:ann=5 token:t=3")

	b.acknowledge("phone", 2) // and with it the original
	b.expect(core.OK, &Evict{NS: "ns", ID: "desk"})
	b.charges("=1 owner:ann=2 token:t=2")
	b.passTime(time.Minute)
	b.charges("=1 owner:ann=2")
}

func TestIdleRecipientsCannotSilenceASender(t *testing.T) {
	b := newSenderMail(t, 8)
	b.enter("eve", "e1", "e2", "e3")
	b.enter("bob", "bob")
	b.deliver(sentBy("owner:ann", toOwner("cy", 100)), 0, 0)
	b.deliver(sentBy("owner:ann", toRoom(1)), 4, 0)
	b.acknowledge("bob", 1)
	b.deliver(sentBy("owner:ann", toRoom(2)), 4, 0)
	b.expect(core.OwnerMailFull, sentBy("owner:ann", toRoom(3)))
	b.shows("e1", 1, 2)
	b.deliver(sentBy("owner:bob", toRoom(50)), 4, 0)
	b.acknowledge("bob", 2, 50)

	b.passTime(mail.CopyGraceMS * time.Millisecond)
	b.reload()
	b.deliver(sentBy("owner:ann", toRoom(3)), 4, 0)
	b.shows("e1", 2, 50, 3)
	b.hasGap("e1", true)
	b.hasGap("bob", false)
	b.waits("cy", 1)
	b.charges("owner:ann=8 owner:bob=3")
}

func TestOwnCopiesGiveWayToSharedLimits(t *testing.T) {
	const nine = 9 * (10 + messageOverhead)
	for full, limit := range map[core.Code]Command{
		core.OverQuota:   &SetQuotas{policy.Quotas{MailBytes: nine}},
		core.MailboxFull: &Serve{Term: 1, ClusterID: "c", Retention: Retention{Mail: mail.Limits{TotalBytes: nine + 3*mailboxOverhead}}},
	} {
		b := newSenderMail(t, 100)
		b.expect(core.OK, limit)
		b.enter("eve", "e1", "e2")
		b.deliver(sentBy("owner:ann", toOwner("cy", 100)), 0, 0)
		for n, sender := range []string{"owner:bob", "token:t", "owner:ann", "owner:ann"} {
			b.deliver(sentBy(sender, toRoom(n+1)), 2, 0)
		}
		b.expect(full, sentBy("owner:ann", toRoom(5))) // within the grace period

		b.passTime(mail.CopyGraceMS * time.Millisecond)
		b.reload()
		large := sentBy("owner:ann", toRoom(5))
		large.Body.Data = make([]byte, 200)
		for _, c := range []*Deliver{large, sentBy("token:t", toRoom(5)), sentBy("owner:new", toRoom(5))} {
			b.expect(full, c)
		}
		b.shows("e1", 1, 2, 3, 4)
		b.deliver(sentBy("owner:ann", toRoom(5)), 2, 0)
		b.shows("e1", 1, 2, 4, 5)
		b.hasGap("e1", true)
		b.waits("cy", 1)
		b.charges("owner:ann=5 owner:bob=2 token:t=2")
	}
}

func TestDropThatEmptiesARecipientFreesNoMailbox(t *testing.T) {
	b := newSenderMail(t, 100)
	b.limits(mail.Limits{TotalBytes: 3 * each})
	b.enter("eve", "e1", "e2", "e3")
	b.deliver(sentBy("owner:ann", toRoom(1)), 3, 0)
	b.passTime(mail.CopyGraceMS * time.Millisecond)
	b.deliver(sentBy("owner:ann", toRoom(2)), 3, 0)
	b.charges("owner:ann=3")
}

func TestOwnerMailRefusals(t *testing.T) {
	b := newSenderMail(t, 4)
	b.enter("bob", "b1", "b2", "b3")
	b.deliver(sentBy("owner:ann", toOwner("cy", 1)), 0, 0)
	b.deliver(sentBy("owner:ann", toOwner("di", 2)), 0, 0)
	b.expect(core.OwnerWaitingFull, sentBy("owner:ann", toOwner("ed", 3)))
	b.expect(core.Duplicate, sentBy("owner:ann", toOwner("di", 2)))
	b.expect(core.OwnerMailTooLarge, sentBy("owner:ann", toRoom(4)))
	for n := range 5 {
		b.deliver(sentBy("token:t", toRoom(10+n)), 3, 0)
	}
	b.expect(core.OK, &LimitOwnerMail{Bytes: mail.NoOwnerLimit})
	b.deliver(sentBy("owner:ann", toRoom(4)), 3, 0)
	b.charges("owner:ann=5 token:t=15")
}

func TestNewDevicesKeepASenderWithinTheLimit(t *testing.T) {
	b := newSenderMail(t, 4)
	b.deliver(sentBy("owner:ann", toOwner("eve", 1)), 0, 0)
	b.deliver(sentBy("owner:ann", toOwner("bob", 2)), 0, 0)
	b.enter("eve", "e1", "e2", "e3", "e4")
	b.enter("bob", "bob")
	b.shows("bob", 2)
	b.charges("owner:ann=4")
	b.waits("eve", 1)
}

func TestNewDeviceGetsAllWaitingMailAfterTheLimitIsLowered(t *testing.T) {
	b := newSenderMail(t, 100)
	for n := range 3 {
		b.deliver(sentBy("owner:ann", toOwner("bob", 1+n)), 0, 0)
	}
	b.expect(core.OK, &LimitOwnerMail{Bytes: 2 * each})
	for _, device := range []string{"phone", "tab", "desk"} {
		b.enter("bob", device)
		b.shows(device, 1, 2, 3)
		b.charges("owner:ann=6")
	}
}

func TestIdleDevicesOfATicketShareALimit(t *testing.T) {
	b, eve := newSenderMail(t, 8), ticketid.Prefix("eve")
	b.enter("eve", eve+"1", eve+"2", eve+"reader")
	b.enter("backend", "w1", "w2")
	for n, skipped := range []int{0, 0, 2, 2} {
		b.deliver(sentBy("token:t", toRoom(n+1)), 5-skipped, skipped)
		b.acknowledge(eve+"reader", n+1)
	}
	b.shows("w1", 1, 2, 3, 4)

	b.deliver(toOwner("eve", 5), 1, 2)
	b.deliver(toOwner("eve", 6), 0, 3)
	b.enter("eve", eve+"new")
	b.shows(eve+"new", 5)
	b.acknowledge(eve+"new", 5)
	b.shows(eve+"new", 6)
}

func TestOwnerMailHasNoLimitBelowSenderRules(t *testing.T) {
	b, eve := newOwnerMail(t), ticketid.Prefix("eve")
	b.r.policy.Limits().OwnerMail = 2 * each // stands for a default that is quickly reached
	b.enter("eve", eve+"1", eve+"2")
	for n := range 3 {
		b.deliver(toRoom(n+1), 2, 0)
	}
	b.expect(core.RulesTooOld, sentBy("owner:ann", toRoom(9)))
}

func TestDeleteMailSelects(t *testing.T) {
	for _, tt := range []struct {
		c       DeleteMail
		deleted int
		left    string
	}{
		{DeleteMail{Mailbox: "phone"}, 2, "=1 owner:ann=3 token:t=1"},
		{DeleteMail{Owner: "bob"}, 3, "=1 owner:ann=2 token:t=1"},
		{DeleteMail{Owner: "never"}, 1, "=1 owner:ann=3 token:t=2"},
		{DeleteMail{Sender: "owner:ann"}, 4, "=1 token:t=2"},
		{DeleteMail{Sender: "owner:nobody"}, 0, "=1 owner:ann=4 token:t=2"},
		{DeleteMail{}, 0, "=1 owner:ann=4 token:t=2"},
	} {
		b := newSenderMail(t, 100)
		b.limits(mail.Limits{MaxAttempts: 1})
		b.enter("bob", "phone")
		b.enter("cy", "other")
		b.deliver(sentBy("owner:ann", toOwner("bob", 1)), 1, 0)
		b.deliver(sentBy("owner:ann", toOwner("never", 2)), 0, 0)
		b.deliver(sentBy("token:t", toRoom(3)), 2, 0)
		b.expect(core.OK, &Nack{NS: "ns", ID: "phone", Messages: messageIDs(3)})
		b.expect(core.OK, &Send{NS: "ns", ID: "job", Message: messageID(4), TTL: 60_000, Body: toRoom(0).Body, Sender: "owner:ann"})
		b.deliver(toOwner("di", 5), 0, 0)

		tt.c.NS = "ns"
		if done := b.expect(core.OK, &tt.c).Mail; done.Acked != tt.deleted || done.Pending != 0 {
			t.Errorf("%+v: %+v", tt.c, done)
		}
		b.reload()
		b.charges(tt.left)
		b.hasGap("phone", tt.deleted > 1)
		b.expect(core.Duplicate, sentBy("owner:ann", toOwner("bob", 1)))
	}
}

// crowdedBench has more copies from one sender than one entry may drop.
func crowdedBench(t *testing.T) (b ownerMail, copies int) {
	b = newSenderMail(t, 1<<20)
	for i := range mail.MaxRecipients {
		b.entry(&Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 10_000, Spec: lease.Spec{Service: "room"}})
	}
	for ; copies <= deliverSteps+mail.MaxDeleted; copies += mail.MaxRecipients {
		b.entry(sentBy("owner:ann", toRoom(copies+1)))
	}
	return b, copies
}

func TestDeleteMailDoesBoundedWork(t *testing.T) {
	b, copies := crowdedBench(t)
	results := b.entry(slices.Repeat([]Command{&DeleteMail{NS: "ns", Sender: "owner:ann"}}, deliverSteps/mail.MaxDeleted+1)...).Results
	if first, last := results[0].Mail, results[len(results)-1]; first.Acked != mail.MaxDeleted || first.Pending != copies-mail.MaxDeleted || last.Code != core.Busy {
		t.Errorf("the first command did %+v, the last has code %d", first, last.Code)
	}
	for n := range mail.MaxDeleted + 1 {
		b.entry(&Send{NS: "ns", ID: "job", Message: mail.MessageID{byte(n), byte(n >> 8)}, TTL: 1 << 30})
	}
	if done := b.expect(core.OK, &DeleteMail{NS: "ns", Mailbox: "job"}).Mail; done.Acked != mail.MaxDeleted || done.Pending != 1 {
		t.Errorf("of a mailbox: %+v", done)
	}
}

func TestLoweredLimitIsReachedInSteps(t *testing.T) {
	b, _ := crowdedBench(t)
	b.entry(&LimitOwnerMail{Bytes: mail.MaxRecipients * each})
	b.passTime(mail.CopyGraceMS * time.Millisecond)
	b.expect(core.Busy, sentBy("owner:ann", toRoom(7)))
	b.deliver(sentBy("owner:ann", toRoom(7)), mail.MaxRecipients, 0)
	b.charges("owner:ann=1000")
}
