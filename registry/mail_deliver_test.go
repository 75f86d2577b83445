package registry

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// ownerMail is a bench at PresenceRules, with the steps of tests of Deliver.
type ownerMail struct{ *bench }

func newOwnerMail(t testing.TB) ownerMail {
	b := ownerMail{newBench(t)}
	b.entry(&SetRules{Level: core.PresenceRules})
	return b
}

func deviceGrant(id, owner string) *Grant {
	return &Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner}}
}

func toOwner(owner string, n int) *Deliver {
	return &Deliver{NS: "ns", Owner: owner, Message: messageID(n), TTL: 3_600_000, Body: mail.Body{Data: []byte("0123456789")}}
}

func toRoom(n int) *Deliver {
	c := toOwner("", n)
	c.Service = "room"
	return c
}

// expect applies a command, and checks its code and the invariants of the state.
func (b ownerMail) expect(want core.Code, c Command) Result {
	b.t.Helper()
	r := b.entry(c).Results[0]
	if r.Code != want {
		b.t.Fatalf("%+v: code %d, want %d", c, r.Code, want)
	}
	b.check()
	if got, err := DecodeResults(AppendResults(nil, []Result{r})); err != nil || !reflect.DeepEqual(got[0].Fanout, r.Fanout) {
		b.t.Fatalf("forwarded as %+v, %v", got, err)
	}
	return r
}

func (b ownerMail) deliver(c *Deliver, recipients, skipped int) Result {
	b.t.Helper()
	r := b.expect(core.OK, c)
	if want := (mail.Fanout{Recipients: recipients, Skipped: skipped}); *r.Fanout != want {
		b.t.Fatalf("%+v, want %+v", *r.Fanout, want)
	}
	return r
}

func (b ownerMail) join(id string, device Result) {
	b.t.Helper()
	b.expect(core.OK, &Grant{NS: "ns", ID: id, Spec: lease.Spec{Service: "room", Parent: lease.Parent{ID: device.Lease.ID, Epoch: device.Lease.Epoch}}})
}

func (b ownerMail) acknowledge(id string, numbers ...int) {
	b.t.Helper()
	b.expect(core.OK, &Ack{NS: "ns", ID: id, Messages: messageIDs(numbers...)})
}

// shows checks which messages the reader of a mailbox gets.
func (b ownerMail) shows(id string, want ...int) {
	b.t.Helper()
	var got []mail.MessageID
	for _, m := range b.r.Mail().Messages("ns", id, 0, 100, b.r.core.ClusterMS).Messages {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, messageIDs(want...)) {
		b.t.Fatalf("%s reads %v, want %v", id, got, want)
	}
}

func (b ownerMail) waits(owner string, want int) {
	b.t.Helper()
	if got := b.r.Mail().Waiting("ns", owner); got != want {
		b.t.Fatalf("%d messages wait for %s, want %d", got, owner, want)
	}
}

func TestDeliverReachesEveryDeviceWithOneBody(t *testing.T) {
	b := newOwnerMail(t)
	b.join("phone.1", b.expect(core.OK, deviceGrant("phone", "ann")))
	b.expect(core.OK, deviceGrant("tab", "ann"))
	b.expect(core.OK, deviceGrant("other", "bob"))
	b.deliver(toOwner("ann", 1), 2, 0)
	b.shows("phone.1")
	b.shows("other")
	bodies := b.flushed()[record.KindBody]
	if len(bodies) != 1 {
		t.Fatalf("%d bodies", len(bodies))
	}
	if body, err := mail.DecodeBody(bodies[0]); err != nil || body.Owner != "ann" || body.Service != "" {
		t.Errorf("body %+v, %v", body, err)
	}

	b.acknowledge("phone", 1)
	b.waits("ann", 0)
	b.shows("tab", 1)
	b.expect(core.OK, deviceGrant("late", "ann"))
	b.shows("late")
	if got := b.flushed()[record.KindBody]; len(got) != 0 {
		t.Errorf("the body changed while a copy was pending: %q", got)
	}
	b.acknowledge("tab", 1)
	if got := b.flushed()[record.KindBody]; len(got) != 1 || got[0] != nil {
		t.Errorf("the body outlived the last copy: %q", got)
	}
}

func TestMessagesWaitForTheNextDevice(t *testing.T) {
	b := newOwnerMail(t)
	b.deliver(toOwner("ann", 2), 0, 0)
	b.expect(core.OK, deviceGrant("crashed", "ann"))
	b.deliver(toOwner("ann", 1), 1, 0)
	brief := toOwner("ann", 3)
	brief.TTL = 1500
	b.deliver(brief, 1, 0)
	if r := b.expect(core.OK, deviceGrant("next", "ann")); r.Pending != 3 || r.Revision != r.Lease.Epoch {
		t.Errorf("granted %+v", r)
	}
	b.shows("next", 2, 1, 3)
	b.entry()
	b.shows("next", 2, 1) // a late copy expires with its original
	b.waits("ann", 2)
	if found, _, _ := b.r.Mail().ScanMailboxes(0, 0, nil); len(found) != 2 || b.r.Mail().WaitingIn("ns") != 2 {
		t.Errorf("listed %+v, %d wait", found, b.r.Mail().WaitingIn("ns"))
	}
}

func TestCopiesEndWithTheirLease(t *testing.T) {
	tests := map[string]struct {
		then []Command
		want []int
	}{
		"end":                       {[]Command{&Evict{NS: "ns", ID: "m"}}, []int{3}},
		"return":                    {[]Command{&Evict{NS: "ns", ID: "m"}, deviceGrant("m", "ann")}, []int{3, 1}},
		"takeover by the owner":     {[]Command{deviceGrant("m", "ann")}, []int{1, 2, 3}},
		"takeover by another owner": {[]Command{deviceGrant("m", "bob")}, []int{3}},
		"takeover by nobody":        {[]Command{deviceGrant("m", "")}, []int{3}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			b := newOwnerMail(t)
			b.join("m.1", b.expect(core.OK, deviceGrant("m", "ann")))
			b.deliver(toOwner("ann", 1), 1, 0)
			b.deliver(toRoom(2), 1, 0)
			b.send(newSend(3))
			b.entry(test.then...)
			b.check()
			b.shows("m", test.want...)
			b.waits("ann", 1)
			if box := b.r.Mail().Mailbox("ns", "m", 0); box.Pending != len(test.want) || box.Tombstones != 0 {
				t.Errorf("left behind: %+v", box)
			}
		})
	}
}

func TestRetriedDeliverGetsTheFirstResult(t *testing.T) {
	for _, c := range []*Deliver{toOwner("ann", 1), toRoom(1)} {
		b := newOwnerMail(t)
		b.join("a.1", b.expect(core.OK, deviceGrant("a", "ann")))
		first := b.deliver(c, 1, 0)
		b.acknowledge("a", 1)
		b.join("b.1", b.expect(core.OK, deviceGrant("b", "ann")))
		d := &disk{records: make(map[string][]byte)}
		d.flush(b.r.State)
		var err error
		if b.r, err = d.load(); err != nil {
			t.Fatal(err)
		}
		if again := b.expect(core.Duplicate, c); *again.Fanout != *first.Fanout || again.Revision != first.Revision {
			t.Errorf("first %+v, again %+v", first, again)
		}
		b.shows("b")
	}
}

func TestRoomReachesEachMailboxOnce(t *testing.T) {
	b := newOwnerMail(t)
	b.limits(mail.Limits{Messages: 1})
	b.deliver(toRoom(9), 0, 0)
	tab := b.expect(core.OK, deviceGrant("tab", "ann"))
	b.join("tab.1", tab)
	b.join("tab.2", tab)
	b.expect(core.OK, deviceGrant("elsewhere", "ann"))
	b.expect(core.OK, &Grant{NS: "ns", ID: "bot", TTL: 10_000, Spec: lease.Spec{Service: "room"}})
	b.join("m.1", b.expect(core.OK, deviceGrant("m", "bob")))
	b.send(newSend(7))
	b.deliver(toRoom(1), 2, 1)
	b.shows("tab", 1)
	b.shows("bot", 1)
	b.shows("tab.1")
	b.shows("elsewhere")
	b.shows("m", 7)
}

func TestFullDeviceGetsWhatWaitsOnceItAcknowledges(t *testing.T) {
	b := newOwnerMail(t)
	b.limits(mail.Limits{Messages: 2})
	b.join("tab.1", b.expect(core.OK, deviceGrant("tab", "ann")))
	b.deliver(toRoom(1), 1, 0)
	b.deliver(toRoom(2), 1, 0)
	b.deliver(toOwner("ann", 3), 0, 1)
	b.acknowledge("tab", 1, 2)
	b.shows("tab", 3)
}

// fillRoom adds n leases to the room, each with the owner that ownerOf returns.
func (b ownerMail) fillRoom(n int, ownerOf func(i int) string) {
	var grants []Command
	for i := range n {
		grants = append(grants, &Grant{NS: "ns", ID: fmt.Sprint("m", b.r.Leases().Len()+i), TTL: 10_000, Spec: lease.Spec{Service: "room", Owner: ownerOf(i)}})
	}
	b.entry(grants...)
}

func TestLargeRoomIsRefusedWholly(t *testing.T) {
	b := newOwnerMail(t)
	b.fillRoom(mail.MaxRecipients, func(i int) string { return fmt.Sprint(i) })
	b.fillRoom(1, func(int) string { return "0" })
	b.deliver(toRoom(1), mail.MaxRecipients+1, 0)
	b.fillRoom(1, func(int) string { return "" })
	b.expect(core.TooManyRecipients, toRoom(2))
	b.shows("m0", 1)

	b = newOwnerMail(t)
	b.fillRoom(mail.MaxRecipientLeases+1, func(i int) string { return fmt.Sprint(i % 20) })
	b.expect(core.TooManyRecipients, toRoom(1))
}

func TestEntryRefusesTooManyCopies(t *testing.T) {
	b := newOwnerMail(t)
	b.fillRoom(mail.MaxRecipients, func(int) string { return "" })
	var sends []Command
	for i := range deliverSteps/mail.MaxRecipients + 1 {
		sends = append(sends, toRoom(i))
	}
	last := len(sends) - 1
	if results := b.entry(sends...).Results; results[last-1].Code != core.OK || results[last].Code != core.Busy {
		t.Errorf("the last codes are %d and %d", results[last-1].Code, results[last].Code)
	}
	b.deliver(toRoom(last), mail.MaxRecipients, 0)
}

func TestEntryRefusesTooManyScansThatCopyLittle(t *testing.T) {
	const leases = 2000
	b := newOwnerMail(t)
	b.fillRoom(leases, func(int) string { return "" })
	var sends []Command
	for i := range scanSteps/leases + 1 {
		sends = append(sends, toRoom(i))
	}
	if results := b.entry(sends...).Results; results[0].Code != core.TooManyRecipients || results[len(sends)-1].Code != core.Busy {
		t.Errorf("the first code is %d, the last %d", results[0].Code, results[len(sends)-1].Code)
	}
	b.expect(core.TooManyRecipients, toRoom(0))
}

func TestOneSenderCannotFillAnOwner(t *testing.T) {
	from := func(sender string, n, size int) *Deliver {
		c := toOwner("ann", n)
		c.Body = mail.Body{From: sender, Data: make([]byte, size)}
		return c
	}
	b := newOwnerMail(t)
	b.limits(mail.Limits{Bytes: 1000})
	const share = mail.MaxWaiting / mail.SenderShare
	for i := range share {
		b.entry(from("mallory", i, 0))
	}
	b.expect(core.SenderFull, from("mallory", share, 0))
	b.expect(core.OK, from("bob", share, 101)) // the first message may exceed the share of bytes
	b.expect(core.SenderFull, from("bob", share+1, 0))
	for i := share + 1; i < mail.MaxWaiting; i++ {
		b.entry(from("", i, 0))
	}
	b.waits("ann", mail.MaxWaiting)
	b.expect(core.MailboxFull, from("", mail.MaxWaiting, 0))
	b.expect(core.OK, deviceGrant("tab", "ann"))
	b.acknowledge("tab", 0)
	b.expect(core.OK, from("mallory", mail.MaxWaiting, 0))
}

func TestEveryCopyCountsAgainstLimits(t *testing.T) {
	const weight = 10 + messageOverhead
	for code, limit := range map[core.Code]Command{
		core.OverQuota:   &SetQuotas{policy.Quotas{MailBytes: 3 * weight}},
		core.MailboxFull: &Serve{Term: 1, ClusterID: "c", Retention: Retention{Mail: mail.Limits{TotalBytes: 3 * (weight + mailboxOverhead)}}},
	} {
		b := newOwnerMail(t)
		b.expect(core.OK, limit)
		b.fillRoom(3, func(int) string { return "ann" })
		b.expect(code, toOwner("ann", 1)) // three copies and the original
		b.shows("m0")
		b.expect(core.OK, &Evict{NS: "ns", ID: "m0"})
		b.deliver(toOwner("ann", 1), 2, 0)
		for i, want := range []int{1, 1, 1, 0} { // new devices may double the limit
			if r := b.expect(core.OK, deviceGrant(fmt.Sprint("new", i), "ann")); r.Pending != want {
				t.Errorf("code %d: new device %d has %d messages", code, i, r.Pending)
			}
		}
	}
}

func TestCatchingUpTakesSteps(t *testing.T) {
	b := newOwnerMail(t)
	b.deliver(toOwner("ann", 1), 0, 0)
	b.deliver(toOwner("ann", 2), 0, 0)
	b.r.mail.LimitCatchUp(1)
	drain := func() {
		t.Helper()
		if !b.r.NeedsEntry(0) {
			t.Fatal("no work is left for later entries")
		}
		for b.r.NeedsEntry(0) {
			b.entry()
		}
	}
	batch := func(owner string) (c GrantBatch) {
		for i := range 20 {
			c.Grants = append(c.Grants, *deviceGrant(fmt.Sprint("d", i), owner))
		}
		return c
	}
	b.expect(core.OK, new(batch("ann")))
	b.shows("d0", 1, 2)
	b.shows("d19")
	drain()
	b.shows("d19", 1, 2)

	b.expect(core.OK, new(batch("bob")))
	b.shows("d19")
	b.expect(core.OK, &Ack{NS: "ns", ID: "d19", UpTo: b.r.Mail().LastOffset("ns", "d19")})
	b.waits("ann", 2) // Bob has not acknowledged Ann's mail
	drain()
	if n := b.r.Mail().Undelivered(); n != 2 {
		t.Errorf("%d messages are left", n)
	}

	b.expect(core.OK, new(batch("ann")))
	b.deliver(toOwner("ann", 3), 20, 0)
	b.shows("d19", 1, 2, 3)
}

// BenchmarkDeliverToRoom sends 200 bytes to a room of 1,000 people, each with a device and a
// membership. The acks and the flush happen while the timer is stopped.
func BenchmarkDeliverToRoom(b *testing.B) {
	room := newOwnerMail(b)
	for i := range mail.MaxRecipients {
		room.join(fmt.Sprint("member", i), room.entry(deviceGrant(fmt.Sprint("d", i), fmt.Sprint(i))).Results[0])
	}
	l := &loaded{Replica: room.r}
	acks := make([]Command, mail.MaxRecipients)
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		c := toRoom(n)
		c.Body.Data = make([]byte, 200)
		if r := l.apply(c).Results[0]; r.Code != core.OK || r.Fanout.Recipients != mail.MaxRecipients {
			b.Fatalf("%+v", r)
		}
		b.StopTimer()
		for i := range acks {
			acks[i] = &Ack{NS: "ns", ID: fmt.Sprint("d", i), Messages: messageIDs(n)}
		}
		l.apply(acks...)
		l.flush()
		b.StartTimer()
	}
	reportPerItem(b, mail.MaxRecipients, "copy")
}
