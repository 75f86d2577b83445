package mail_test

import (
	"fmt"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

func TestCancelEndsOnlyOneMessageAndItsCopies(t *testing.T) {
	b := newSenderMail(t, 100)
	cancel := func(n int) Command { return &DeleteMail{NS: "ns", Owner: "bob", Message: new(testbed.MessageID(n))} }
	b.Expect(core.RulesTooOld, cancel(1))
	b.Entry(&SetRules{Level: core.FleetRules})
	b.Expect(core.NoMessage, cancel(1))
	b.Limits(mail.Limits{MaxAttempts: 1})
	b.Enter("bob", "phone")
	b.Enter("bob", "laptop")
	b.Deliver(testbed.ToRoom(3), 2, 0)
	for n := 1; n <= 4; n++ {
		b.Deliver(testbed.ToOwner("bob", n), 2, 0)
	}
	b.Expect(core.OK, &Nack{NS: "ns", ID: "phone", Messages: testbed.MessageIDs(1)})
	b.Expect(core.OK, &Ack{NS: "ns", ID: "phone", Messages: testbed.MessageIDs(2)})
	for _, want := range []struct {
		message, ended int
		state          mail.MessageState
	}{{1, 3, mail.MessageExpired}, {1, 0, mail.MessageExpired}, {2, 1, mail.MessageAcked}, {3, 1, mail.MessageExpired}} {
		if done := b.Expect(core.OK, cancel(want.message)).Mail; done.Acked != want.ended || done.Message.State != want.state {
			t.Errorf("got %+v, want %+v", done, want)
		}
	}
	b.Reload()
	b.Enter("bob", "tablet")
	for id, want := range map[string]int{"phone": 2, "laptop": 2, "tablet": 1} {
		if box := b.R.Mail().Mailbox("ns", id, 0); box.Pending != want || box.Dead != 0 {
			t.Errorf("%s: %+v, want %d pending", id, box, want)
		}
	}
}

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	deliverSteps = 25_000
	scanSteps    = 100_000
)

func acknowledge(b testbed.OwnerMail, id string, numbers ...int) {
	b.T.Helper()
	b.Expect(core.OK, &Ack{NS: "ns", ID: id, Messages: testbed.MessageIDs(numbers...)})
}

func TestDeliverReachesEveryDeviceWithOneBody(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	b.Join("phone.1", b.Expect(core.OK, testbed.DeviceGrant("phone", "ann")))
	b.Expect(core.OK, testbed.DeviceGrant("tab", "ann"))
	b.Expect(core.OK, testbed.DeviceGrant("other", "bob"))
	b.Deliver(testbed.ToOwner("ann", 1), 2, 0)
	b.Shows("phone.1")
	b.Shows("other")
	bodies := flushed(b.Bench)[record.KindBody]
	if len(bodies) != 1 {
		t.Fatalf("%d bodies", len(bodies))
	}
	if body, err := mail.DecodeBody(bodies[0]); err != nil || body.Owner != "ann" || body.Service != "" {
		t.Errorf("body %+v, %v", body, err)
	}

	acknowledge(b, "phone", 1)
	b.Waits("ann", 0)
	b.Shows("tab", 1)
	b.Expect(core.OK, testbed.DeviceGrant("late", "ann"))
	b.Shows("late")
	if got := flushed(b.Bench)[record.KindBody]; len(got) != 0 {
		t.Errorf("the body changed while a copy was pending: %q", got)
	}
	acknowledge(b, "tab", 1)
	if got := flushed(b.Bench)[record.KindBody]; len(got) != 1 || got[0] != nil {
		t.Errorf("the body outlived the last copy: %q", got)
	}
}

func TestMessagesWaitForTheNextDevice(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	b.Deliver(testbed.ToOwner("ann", 2), 0, 0)
	b.Expect(core.OK, testbed.DeviceGrant("crashed", "ann"))
	b.Deliver(testbed.ToOwner("ann", 1), 1, 0)
	brief := testbed.ToOwner("ann", 3)
	brief.TTL = 1500
	b.Deliver(brief, 1, 0)
	if r := b.Expect(core.OK, testbed.DeviceGrant("next", "ann")); r.Pending != 3 || r.Revision != r.Lease.Epoch {
		t.Errorf("granted %+v", r)
	}
	b.Shows("next", 2, 1, 3)
	b.Entry()
	b.Shows("next", 2, 1) // a late copy expires with its original
	b.Waits("ann", 2)
	if found, _, _ := b.R.Mail().ScanMailboxes(0, 0, nil); len(found) != 2 || b.R.Mail().WaitingIn("ns") != 2 {
		t.Errorf("listed %+v, %d wait", found, b.R.Mail().WaitingIn("ns"))
	}
}

func TestCopiesEndWithTheirLease(t *testing.T) {
	tests := map[string]struct {
		then []Command
		want []int
	}{
		"end":                       {[]Command{&Evict{NS: "ns", ID: "m"}}, []int{3}},
		"return":                    {[]Command{&Evict{NS: "ns", ID: "m"}, testbed.DeviceGrant("m", "ann")}, []int{3, 1}},
		"takeover by the owner":     {[]Command{testbed.DeviceGrant("m", "ann")}, []int{1, 2, 3}},
		"takeover by another owner": {[]Command{testbed.DeviceGrant("m", "bob")}, []int{3}},
		"takeover by nobody":        {[]Command{testbed.DeviceGrant("m", "")}, []int{3}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewOwnerMail(t)
			b.Join("m.1", b.Expect(core.OK, testbed.DeviceGrant("m", "ann")))
			b.Deliver(testbed.ToOwner("ann", 1), 1, 0)
			b.Deliver(testbed.ToRoom(2), 1, 0)
			b.Send(testbed.NewSend(3))
			b.Entry(test.then...)
			b.Check()
			b.Shows("m", test.want...)
			b.Waits("ann", 1)
			if box := b.R.Mail().Mailbox("ns", "m", 0); box.Pending != len(test.want) || box.Tombstones != 0 {
				t.Errorf("left behind: %+v", box)
			}
		})
	}
}

func TestRetriedDeliverGetsTheFirstResult(t *testing.T) {
	for _, c := range []*Deliver{testbed.ToOwner("ann", 1), testbed.ToRoom(1)} {
		b := testbed.NewOwnerMail(t)
		b.Join("a.1", b.Expect(core.OK, testbed.DeviceGrant("a", "ann")))
		first := b.Deliver(c, 1, 0)
		acknowledge(b, "a", 1)
		b.Join("b.1", b.Expect(core.OK, testbed.DeviceGrant("b", "ann")))
		d := &testbed.Disk{Records: make(map[string][]byte)}
		d.Flush(b.R.State)
		var err error
		if b.R, err = d.Load(); err != nil {
			t.Fatal(err)
		}
		if again := b.Expect(core.Duplicate, c); *again.Fanout != *first.Fanout || again.Revision != first.Revision {
			t.Errorf("first %+v, again %+v", first, again)
		}
		b.Shows("b")
	}
}

func TestRoomReachesEachMailboxOnce(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	b.Limits(mail.Limits{Messages: 1})
	b.Deliver(testbed.ToRoom(9), 0, 0)
	tab := b.Expect(core.OK, testbed.DeviceGrant("tab", "ann"))
	b.Join("tab.1", tab)
	b.Join("tab.2", tab)
	b.Expect(core.OK, testbed.DeviceGrant("elsewhere", "ann"))
	b.Expect(core.OK, &Grant{NS: "ns", ID: "bot", TTL: 10_000, Spec: lease.Spec{Service: "room"}})
	b.Join("m.1", b.Expect(core.OK, testbed.DeviceGrant("m", "bob")))
	b.Send(testbed.NewSend(7))
	b.Deliver(testbed.ToRoom(1), 2, 1)
	b.Shows("tab", 1)
	b.Shows("bot", 1)
	b.Shows("tab.1")
	b.Shows("elsewhere")
	b.Shows("m", 7)
}

func TestFullDeviceGetsWhatWaitsOnceItAcknowledges(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	b.Limits(mail.Limits{Messages: 2})
	b.Join("tab.1", b.Expect(core.OK, testbed.DeviceGrant("tab", "ann")))
	b.Deliver(testbed.ToRoom(1), 1, 0)
	b.Deliver(testbed.ToRoom(2), 1, 0)
	b.Deliver(testbed.ToOwner("ann", 3), 0, 1)
	acknowledge(b, "tab", 1, 2)
	b.Shows("tab", 3)
}

// fillRoom adds n leases to the room, each with the owner that ownerOf returns.
func fillRoom(b testbed.OwnerMail, n int, ownerOf func(i int) string) {
	var grants []Command
	for i := range n {
		grants = append(grants, &Grant{NS: "ns", ID: fmt.Sprint("m", b.R.Leases().Len()+i), TTL: 10_000, Spec: lease.Spec{Service: "room", Owner: ownerOf(i)}})
	}
	b.Entry(grants...)
}

func TestLargeRoomIsRefusedWholly(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	fillRoom(b, mail.MaxRecipients, func(i int) string { return fmt.Sprint(i) })
	fillRoom(b, 1, func(int) string { return "0" })
	b.Deliver(testbed.ToRoom(1), mail.MaxRecipients+1, 0)
	fillRoom(b, 1, func(int) string { return "" })
	b.Expect(core.TooManyRecipients, testbed.ToRoom(2))
	b.Shows("m0", 1)

	b = testbed.NewOwnerMail(t)
	fillRoom(b, mail.MaxRecipientLeases+1, func(i int) string { return fmt.Sprint(i % 20) })
	b.Expect(core.TooManyRecipients, testbed.ToRoom(1))
}

func TestEntryRefusesTooManyCopies(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	fillRoom(b, mail.MaxRecipients, func(int) string { return "" })
	var sends []Command
	for i := range deliverSteps/mail.MaxRecipients + 1 {
		sends = append(sends, testbed.ToRoom(i))
	}
	last := len(sends) - 1
	if results := b.Entry(sends...).Results; results[last-1].Code != core.OK || results[last].Code != core.Busy {
		t.Errorf("the last codes are %d and %d", results[last-1].Code, results[last].Code)
	}
	b.Deliver(testbed.ToRoom(last), mail.MaxRecipients, 0)
}

func TestEntryRefusesTooManyScansThatCopyLittle(t *testing.T) {
	const leases = 2000
	b := testbed.NewOwnerMail(t)
	fillRoom(b, leases, func(int) string { return "" })
	var sends []Command
	for i := range scanSteps/leases + 1 {
		sends = append(sends, testbed.ToRoom(i))
	}
	if results := b.Entry(sends...).Results; results[0].Code != core.TooManyRecipients || results[len(sends)-1].Code != core.Busy {
		t.Errorf("the first code is %d, the last %d", results[0].Code, results[len(sends)-1].Code)
	}
	b.Expect(core.TooManyRecipients, testbed.ToRoom(0))
}

func TestOneSenderCannotFillAnOwner(t *testing.T) {
	from := func(sender string, n, size int) *Deliver {
		c := testbed.ToOwner("ann", n)
		c.Body = mail.Body{From: sender, Data: make([]byte, size)}
		return c
	}
	b := testbed.NewOwnerMail(t)
	b.Limits(mail.Limits{Bytes: 1000})
	const share = mail.MaxWaiting / mail.SenderShare
	for i := range share {
		b.Entry(from("mallory", i, 0))
	}
	b.Expect(core.SenderFull, from("mallory", share, 0))
	b.Expect(core.OK, from("bob", share, 101)) // the first message may exceed the share of bytes
	b.Expect(core.SenderFull, from("bob", share+1, 0))
	for i := share + 1; i < mail.MaxWaiting; i++ {
		b.Entry(from("", i, 0))
	}
	b.Waits("ann", mail.MaxWaiting)
	b.Expect(core.MailboxFull, from("", mail.MaxWaiting, 0))
	b.Expect(core.OK, testbed.DeviceGrant("tab", "ann"))
	acknowledge(b, "tab", 0)
	b.Expect(core.OK, from("mallory", mail.MaxWaiting, 0))
}

func TestEveryCopyCountsAgainstLimits(t *testing.T) {
	const weight = 10 + testbed.MessageOverhead
	for code, limit := range map[core.Code]Command{
		core.OverQuota:   &SetQuotas{Quotas: policy.Quotas{MailBytes: 3 * weight}},
		core.MailboxFull: &Serve{Term: 1, ClusterID: "c", Retention: Retention{Mail: mail.Limits{TotalBytes: 3 * (weight + testbed.MailboxOverhead)}}},
	} {
		b := testbed.NewOwnerMail(t)
		b.Expect(core.OK, limit)
		fillRoom(b, 3, func(int) string { return "ann" })
		b.Expect(code, testbed.ToOwner("ann", 1)) // three copies and the original
		b.Shows("m0")
		b.Expect(core.OK, &Evict{NS: "ns", ID: "m0"})
		b.Deliver(testbed.ToOwner("ann", 1), 2, 0)
		for i, want := range []int{1, 1, 1, 0} { // new devices may double the limit
			if r := b.Expect(core.OK, testbed.DeviceGrant(fmt.Sprint("new", i), "ann")); r.Pending != want {
				t.Errorf("code %d: new device %d has %d messages", code, i, r.Pending)
			}
		}
	}
}

func TestCatchingUpTakesSteps(t *testing.T) {
	b := testbed.NewOwnerMail(t)
	b.Deliver(testbed.ToOwner("ann", 1), 0, 0)
	b.Deliver(testbed.ToOwner("ann", 2), 0, 0)
	b.R.Mail().SetCatchUpSteps(1)
	drain := func() {
		t.Helper()
		if !b.R.NeedsEntry(0) {
			t.Fatal("no work is left for later entries")
		}
		for b.R.NeedsEntry(0) {
			b.Entry()
		}
	}
	batch := func(owner string) (c GrantBatch) {
		for i := range 20 {
			c.Grants = append(c.Grants, *testbed.DeviceGrant(fmt.Sprint("d", i), owner))
		}
		return c
	}
	b.Expect(core.OK, new(batch("ann")))
	b.Shows("d0", 1, 2)
	b.Shows("d19")
	drain()
	b.Shows("d19", 1, 2)

	b.Expect(core.OK, new(batch("bob")))
	b.Shows("d19")
	b.Expect(core.OK, &Ack{NS: "ns", ID: "d19", UpTo: b.R.Mail().LastOffset("ns", "d19")})
	b.Waits("ann", 2) // Bob has not acknowledged Ann's mail
	drain()
	if n := b.R.Mail().Undelivered(); n != 2 {
		t.Errorf("%d messages are left", n)
	}

	b.Expect(core.OK, new(batch("ann")))
	b.Deliver(testbed.ToOwner("ann", 3), 20, 0)
	b.Shows("d19", 1, 2, 3)
}

// BenchmarkDeliverToRoom sends 200 bytes to a room of 1,000 people, each with a device and a
// membership. The acks and the flush happen while the timer is stopped.
func BenchmarkDeliverToRoom(b *testing.B) {
	room := testbed.NewOwnerMail(b)
	for i := range mail.MaxRecipients {
		room.Join(fmt.Sprint("member", i), room.Entry(testbed.DeviceGrant(fmt.Sprint("d", i), fmt.Sprint(i))).Results[0])
	}
	l := &testbed.Populated{Replica: room.R}
	acks := make([]Command, mail.MaxRecipients)
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		c := testbed.ToRoom(n)
		c.Body.Data = make([]byte, 200)
		if r := l.Commit(c).Results[0]; r.Code != core.OK || r.Fanout.Recipients != mail.MaxRecipients {
			b.Fatalf("%+v", r)
		}
		b.StopTimer()
		for i := range acks {
			acks[i] = &Ack{NS: "ns", ID: fmt.Sprint("d", i), Messages: testbed.MessageIDs(n)}
		}
		l.Commit(acks...)
		l.FlushAll()
		b.StartTimer()
	}
	testbed.ReportPerItem(b, mail.MaxRecipients, "copy")
}
