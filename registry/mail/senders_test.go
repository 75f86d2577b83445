package mail_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// newSenderMail returns a bench on which an owner may have that many messages and copies.
func newSenderMail(t *testing.T, messages uint64) testbed.OwnerMail {
	b := testbed.NewOwnerMail(t)
	b.Entry(&SetRules{Level: core.SenderRules}, &LimitOwnerMail{Bytes: messages * testbed.MessageCharge})
	return b
}

// uses checks the number of messages of each name that a scan finds.
func uses(b testbed.OwnerMail, scan func(*mail.Reader, int, []mail.Usage) ([]mail.Usage, int, bool), want string) {
	b.T.Helper()
	found, _, _ := scan(b.R.Mail(), 0, nil)
	var got []string
	for _, u := range found {
		got = append(got, fmt.Sprint(u.Name, "=", u.Messages))
		if u.Bytes != uint64(u.Messages)*testbed.MessageCharge {
			b.T.Fatalf("%+v has the wrong size", u)
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		b.T.Fatalf("usage %q, want %q", got, want)
	}
}

func charges(b testbed.OwnerMail, want string) {
	b.T.Helper()
	uses(b, (*mail.Reader).ScanSenders, want)
}

func hasGap(b testbed.OwnerMail, id string, want bool) {
	b.T.Helper()
	if gap := b.R.Mail().Messages("ns", id, 0, 100, b.ClusterMS()).Gap; (gap != nil) != want {
		b.T.Fatalf("%s sees the gap %v", id, gap)
	}
}

func TestChargeLastsAsLongAsTheCopy(t *testing.T) {
	b := newSenderMail(t, 100)
	b.Limits(mail.Limits{MaxAttempts: 1})
	b.Enter("bob", "phone", "tab", "desk")
	brief := testbed.SentBy("token:t", testbed.ToRoom(1))
	brief.TTL = 60_000
	b.Deliver(brief, 3, 0)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("bob", 2)), 3, 0)
	b.Deliver(testbed.ToOwner("cy", 3), 0, 0)
	b.Enter("bob", "late")
	charges(b, "=1 owner:ann=5 token:t=3")
	uses(b, (*mail.Reader).ScanRecipients, "bob=1 bob=1 bob=2 bob=2 bob=2 cy=1")

	b.Expect(core.OK, &Nack{NS: "ns", ID: "tab", Messages: testbed.MessageIDs(2)})
	b.Restart(b.Saved(), Restoration{At: Position{Index: b.At.Index + 1, Term: 1}, ClusterID: "other"})
	charges(b, "=1 owner:ann=5 token:t=3")
	b.Expect(core.OK, &Requeue{NS: "ns", ID: "tab", Message: testbed.MessageID(2)})
	charges(b, "=1 owner:ann=5 token:t=3")

	acknowledge(b, "phone", 2) // and with it the original
	b.Expect(core.OK, &Evict{NS: "ns", ID: "desk"})
	charges(b, "=1 owner:ann=2 token:t=2")
	b.PassTime(time.Minute)
	charges(b, "=1 owner:ann=2")
}

func TestIdleRecipientsCannotSilenceASender(t *testing.T) {
	b := newSenderMail(t, 8)
	b.Enter("eve", "e1", "e2", "e3")
	b.Enter("bob", "bob")
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("cy", 100)), 0, 0)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(1)), 4, 0)
	acknowledge(b, "bob", 1)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(2)), 4, 0)
	b.Expect(core.OwnerMailFull, testbed.SentBy("owner:ann", testbed.ToRoom(3)))
	b.Shows("e1", 1, 2)
	b.Deliver(testbed.SentBy("owner:bob", testbed.ToRoom(50)), 4, 0)
	acknowledge(b, "bob", 2, 50)

	b.PassTime(mail.CopyGraceMS * time.Millisecond)
	b.Reload()
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(3)), 4, 0)
	b.Shows("e1", 2, 50, 3)
	hasGap(b, "e1", true)
	hasGap(b, "bob", false)
	b.Waits("cy", 1)
	charges(b, "owner:ann=8 owner:bob=3")
}

func TestOwnCopiesGiveWayToSharedLimits(t *testing.T) {
	const nine = 9 * (10 + testbed.MessageOverhead)
	for full, limit := range map[core.Code]Command{
		core.OverQuota:   &SetQuotas{Quotas: policy.Quotas{MailBytes: nine}},
		core.MailboxFull: &Serve{Term: 1, ClusterID: "c", Retention: Retention{Mail: mail.Limits{TotalBytes: nine + 3*testbed.MailboxOverhead}}},
	} {
		b := newSenderMail(t, 100)
		b.Expect(core.OK, limit)
		b.Enter("eve", "e1", "e2")
		b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("cy", 100)), 0, 0)
		for n, sender := range []string{"owner:bob", "token:t", "owner:ann", "owner:ann"} {
			b.Deliver(testbed.SentBy(sender, testbed.ToRoom(n+1)), 2, 0)
		}
		b.Expect(full, testbed.SentBy("owner:ann", testbed.ToRoom(5))) // within the grace period

		b.PassTime(mail.CopyGraceMS * time.Millisecond)
		b.Reload()
		large := testbed.SentBy("owner:ann", testbed.ToRoom(5))
		large.Body.Data = make([]byte, 200)
		for _, c := range []*Deliver{large, testbed.SentBy("token:t", testbed.ToRoom(5)), testbed.SentBy("owner:new", testbed.ToRoom(5))} {
			b.Expect(full, c)
		}
		b.Shows("e1", 1, 2, 3, 4)
		b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(5)), 2, 0)
		b.Shows("e1", 1, 2, 4, 5)
		hasGap(b, "e1", true)
		b.Waits("cy", 1)
		charges(b, "owner:ann=5 owner:bob=2 token:t=2")
	}
}

func TestDropThatEmptiesARecipientFreesNoMailbox(t *testing.T) {
	b := newSenderMail(t, 100)
	b.Limits(mail.Limits{TotalBytes: 3 * testbed.MessageCharge})
	b.Enter("eve", "e1", "e2", "e3")
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(1)), 3, 0)
	b.PassTime(mail.CopyGraceMS * time.Millisecond)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(2)), 3, 0)
	charges(b, "owner:ann=3")
}

func TestOwnerMailRefusals(t *testing.T) {
	b := newSenderMail(t, 4)
	b.Enter("bob", "b1", "b2", "b3")
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("cy", 1)), 0, 0)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("di", 2)), 0, 0)
	b.Expect(core.OwnerWaitingFull, testbed.SentBy("owner:ann", testbed.ToOwner("ed", 3)))
	b.Expect(core.Duplicate, testbed.SentBy("owner:ann", testbed.ToOwner("di", 2)))
	b.Expect(core.OwnerMailTooLarge, testbed.SentBy("owner:ann", testbed.ToRoom(4)))
	for n := range 5 {
		b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(10+n)), 3, 0)
	}
	b.Expect(core.OK, &LimitOwnerMail{Bytes: mail.NoOwnerLimit})
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(4)), 3, 0)
	charges(b, "owner:ann=5 token:t=15")
}

func TestNewDevicesKeepASenderWithinTheLimit(t *testing.T) {
	b := newSenderMail(t, 4)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("eve", 1)), 0, 0)
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("bob", 2)), 0, 0)
	b.Enter("eve", "e1", "e2", "e3", "e4")
	b.Enter("bob", "bob")
	b.Shows("bob", 2)
	charges(b, "owner:ann=4")
	b.Waits("eve", 1)
}

func TestNewDeviceGetsAllWaitingMailAfterTheLimitIsLowered(t *testing.T) {
	b := newSenderMail(t, 100)
	for n := range 3 {
		b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("bob", 1+n)), 0, 0)
	}
	b.Expect(core.OK, &LimitOwnerMail{Bytes: 2 * testbed.MessageCharge})
	for _, device := range []string{"phone", "tab", "desk"} {
		b.Enter("bob", device)
		b.Shows(device, 1, 2, 3)
		charges(b, "owner:ann=6")
	}
}

func TestIdleDevicesOfATicketShareALimit(t *testing.T) {
	b, eve := newSenderMail(t, 8), ticketid.Prefix("eve")
	b.Enter("eve", eve+"1", eve+"2", eve+"reader")
	b.Enter("backend", "w1", "w2")
	for n, skipped := range []int{0, 0, 2, 2} {
		b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(n+1)), 5-skipped, skipped)
		acknowledge(b, eve+"reader", n+1)
	}
	b.Shows("w1", 1, 2, 3, 4)

	b.Deliver(testbed.ToOwner("eve", 5), 1, 2)
	b.Deliver(testbed.ToOwner("eve", 6), 0, 3)
	b.Enter("eve", eve+"new")
	b.Shows(eve+"new", 5)
	acknowledge(b, eve+"new", 5)
	b.Shows(eve+"new", 6)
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
		b.Limits(mail.Limits{MaxAttempts: 1})
		b.Enter("bob", "phone")
		b.Enter("cy", "other")
		b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("bob", 1)), 1, 0)
		b.Deliver(testbed.SentBy("owner:ann", testbed.ToOwner("never", 2)), 0, 0)
		b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(3)), 2, 0)
		b.Expect(core.OK, &Nack{NS: "ns", ID: "phone", Messages: testbed.MessageIDs(3)})
		b.Expect(core.OK, &Send{NS: "ns", ID: "job", Message: testbed.MessageID(4), TTL: 60_000, Body: testbed.ToRoom(0).Body, Sender: "owner:ann"})
		b.Deliver(testbed.ToOwner("di", 5), 0, 0)

		tt.c.NS = "ns"
		if done := b.Expect(core.OK, &tt.c).Mail; done.Acked != tt.deleted || done.Pending != 0 {
			t.Errorf("%+v: %+v", tt.c, done)
		}
		b.Reload()
		charges(b, tt.left)
		hasGap(b, "phone", tt.deleted > 1)
		b.Expect(core.Duplicate, testbed.SentBy("owner:ann", testbed.ToOwner("bob", 1)))
	}
}

// newManyCopiesBench has more copies from one sender than one entry may drop.
func newManyCopiesBench(t *testing.T) (b testbed.OwnerMail, copies int) {
	b = newSenderMail(t, 1<<20)
	for i := range mail.MaxRecipients {
		b.Entry(&Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 10_000, Spec: lease.Spec{Service: "room"}})
	}
	for ; copies <= deliverSteps+mail.MaxDeleted; copies += mail.MaxRecipients {
		b.Entry(testbed.SentBy("owner:ann", testbed.ToRoom(copies+1)))
	}
	return b, copies
}

func TestDeleteMailDoesBoundedWork(t *testing.T) {
	b, copies := newManyCopiesBench(t)
	results := b.Entry(slices.Repeat([]Command{&DeleteMail{NS: "ns", Sender: "owner:ann"}}, deliverSteps/mail.MaxDeleted+1)...).Results
	if first, last := results[0].Mail, results[len(results)-1]; first.Acked != mail.MaxDeleted || first.Pending != copies-mail.MaxDeleted || last.Code != core.Busy {
		t.Errorf("the first command did %+v, the last has code %d", first, last.Code)
	}
	for n := range mail.MaxDeleted + 1 {
		b.Entry(&Send{NS: "ns", ID: "job", Message: mail.MessageID{byte(n), byte(n >> 8)}, TTL: 1 << 30})
	}
	if done := b.Expect(core.OK, &DeleteMail{NS: "ns", Mailbox: "job"}).Mail; done.Acked != mail.MaxDeleted || done.Pending != 1 {
		t.Errorf("of a mailbox: %+v", done)
	}
}

func TestLoweredLimitIsReachedInSteps(t *testing.T) {
	b, _ := newManyCopiesBench(t)
	b.Entry(&LimitOwnerMail{Bytes: mail.MaxRecipients * testbed.MessageCharge})
	b.PassTime(mail.CopyGraceMS * time.Millisecond)
	b.Expect(core.Busy, testbed.SentBy("owner:ann", testbed.ToRoom(7)))
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(7)), mail.MaxRecipients, 0)
	charges(b, "owner:ann=1000")
}
