package mail_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/wire"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

const hourMS = 3_600_000

func newReliableMail(t testing.TB, limits mail.Limits) testbed.OwnerMail {
	b := testbed.OwnerMail{Bench: testbed.NewBench(t)}
	b.Entry(&SetRules{Level: core.ReliableMailRules}, &Serve{Term: 1, Retention: Retention{Mail: limits}})
	return b
}

func toID(id string, n int) *Send {
	return &Send{NS: "ns", ID: id, Message: testbed.MessageID(n), TTL: hourMS, Body: mail.Body{Data: []byte("0123456789")}}
}

func nackOf(id string, numbers ...int) *Nack {
	return &Nack{NS: "ns", ID: id, Messages: testbed.MessageIDs(numbers...), Reason: "jammed"}
}

func giveUp(id string, numbers ...int) *Nack {
	c := nackOf(id, numbers...)
	c.GiveUp = true
	return c
}

// pass lets cluster time pass.
func pass(b testbed.OwnerMail, d time.Duration) {
	b.T.Helper()
	for ; d > 0; d -= testbed.AdvanceMax * time.Millisecond {
		b.At.Index++
		b.R.Apply(b.At, &Entry{Wall: b.Wall, Advance: uint32(min(d.Milliseconds(), testbed.AdvanceMax))}, b.Mono)
	}
	b.Check()
}

// fail nacks a message, and waits until it is due again.
func fail(b testbed.OwnerMail, id string, n int) {
	b.T.Helper()
	b.Expect(core.OK, nackOf(id, n))
	pass(b, 30*time.Second)
}

func stop(b testbed.OwnerMail, id string) {
	b.T.Helper()
	l, _ := b.R.Leases().Get("ns", id)
	b.Expect(core.OK, &Leave{NS: "ns", ID: id, Epoch: l.Epoch})
}

func hasDead(b testbed.OwnerMail, id string, want ...int) {
	b.T.Helper()
	var got []mail.MessageID
	for _, m := range b.R.Mail().DeadLetters("ns", id, 0, 100) {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, testbed.MessageIDs(want...)) {
		b.T.Fatalf("%s has the dead letters %v, want %v", id, got, want)
	}
}

func troubles(b testbed.OwnerMail) (all []mail.Trouble) {
	for at, more := 0, true; more; {
		all, at, more = b.R.Mail().ScanTroubles(at, b.R.ClusterNow(b.Mono), all)
	}
	return all
}

func TestDefaultMessageTTLIsTheDocumentedOne(t *testing.T) {
	if want := wire.MessageTTL.Milliseconds(); mail.DefaultTTL != want {
		t.Errorf("got %d ms, want %d", mail.DefaultTTL, want)
	}
}

func TestFailedMessageIsRetriedInOrderUntilItsTTL(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.WantCode(core.OK, toID("billing", 1), toID("billing", 2))
	b.Expect(core.OK, toID("billing", 3))
	for range 20 {
		fail(b, "billing", 1)
		b.Shows("billing", 1)
	}

	got := troubles(b)
	if len(got) != 1 || got[0].Failing.Count != 1 || got[0].Held != 2 || got[0].Failing.AgeMS < 600_000 {
		t.Fatalf("got %+v, want one message that has failed for 10 minutes, and two behind it", got)
	}

	// The last message has a second of its own after the first has died.
	pass(b, time.Duration(b.R.Mail().AllMessages("ns", "billing", 0, 1, b.ClusterMS())[0].ExpiresInMS)*time.Millisecond)
	b.Shows("billing", 3)
	pass(b, time.Second)
	hasDead(b, "billing", 1, 2, 3)
	if got := b.R.Mail().Totals().Expired; got != 3 {
		t.Errorf("got %d expired messages, want 3", got)
	}

	b.Expect(core.OK, toID("billing", 4))
	pass(b, time.Hour)
	hasDead(b, "billing", 1, 2, 3)
}

func TestOnlySomeFailuresHoldBack(t *testing.T) {
	fromTicket := testbed.ToOwner("valve", 1)
	fromTicket.Sender = mail.SenderOwner + "visitor"
	toService := testbed.ToRoom(1)
	toService.Service = "valves"

	for name, tt := range map[string]struct {
		first     Command
		unordered bool
		want      []int
	}{
		"to an id":               {first: toID("valve", 1), want: []int{1}},
		"to an owner":            {first: testbed.ToOwner("valve", 1), want: []int{1}},
		"several workers":        {first: toID("valve", 1), unordered: true, want: []int{1, 2}},
		"strict despite workers": {first: strictly(testbed.ToOwner("valve", 1)), unordered: true, want: []int{1}},
		"from a ticket":          {first: fromTicket, want: []int{1, 2}},
		"to a service":           {first: toService, want: []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.Expect(core.OK, &Grant{NS: "ns", ID: "valve", TTL: 10_000, Spec: lease.Spec{Owner: "valve", Service: "valves"}})
			b.WantCode(core.OK, tt.first, toID("valve", 2))

			for range 10 {
				nack := nackOf("valve", 1)
				nack.Unordered = tt.unordered
				b.Expect(core.OK, nack)
			}
			pass(b, time.Minute)
			b.Shows("valve", tt.want...)
		})
	}
}

func TestPeopleAndRoomsGetFiveAttemptsAndNoOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		owner string
		first Command
	}{
		"to a person":        {"ann", testbed.ToOwner("ann", 1)},
		"to a tab":           {"ann", toID("reader", 1)},
		"to a person's room": {"ann", testbed.ToRoom(1)},
		"to a room's device": {"reader", testbed.ToRoom(1)},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.Join("reader.1", b.Expect(core.OK, testbed.DeviceGrant("reader", tt.owner)))
			b.WantCode(core.OK, tt.first, toID("reader", 2))

			for range 4 {
				fail(b, "reader", 1)
				b.Shows("reader", 1, 2)
			}
			fail(b, "reader", 1)
			hasDead(b, "reader", 1)
			if got := troubles(b); len(got) != 0 {
				t.Errorf("got the troubles %+v, want none", got)
			}
		})
	}
}

func TestMaxAttemptsAlsoLimitsPrograms(t *testing.T) {
	b := newReliableMail(t, mail.Limits{MaxAttempts: 2})
	b.WantCode(core.OK, toID("billing", 1), toID("billing", 2))
	fail(b, "billing", 1)
	b.Shows("billing", 1)
	fail(b, "billing", 1)
	b.Shows("billing", 2)
	hasDead(b, "billing", 1)
}

func TestMailThatFailedBeforeTheUpgradeGetsTheNewRules(t *testing.T) {
	b := testbed.OwnerMail{Bench: testbed.NewBench(t)}
	b.Entry(&SetRules{Level: core.ReliableMailRules - 1})
	b.WantCode(core.OK, toID("billing", 1), toID("billing", 2))
	fail(b, "billing", 1)
	b.Shows("billing", 1, 2)
	b.Expect(core.RulesTooOld, giveUp("billing", 1))

	b.Entry(&SetRules{Level: core.ReliableMailRules})
	fail(b, "billing", 1)
	b.Shows("billing", 1)
	b.WantStored(b.Saved())
}

func TestDeadLettersFillTheirMailbox(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Messages: 3, Dead: 1})
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.WantCode(core.OK, toID("valve", 1), testbed.ToOwner("valve", 2), testbed.ToOwner("valve", 3), giveUp("valve", 1, 2, 3))
	hasDead(b, "valve", 1, 2, 3)

	b.Expect(core.MailboxFull, toID("valve", 4))
	b.Expect(core.MailboxFull, testbed.ToOwner("valve", 4))
	stop(b, "valve")
	b.Expect(core.MailboxFull, testbed.ToOwner("valve", 4))

	b.Expect(core.OK, &Requeue{NS: "ns", ID: "valve", Message: testbed.MessageID(2)})
	if r := b.Expect(core.OK, &Discard{NS: "ns", ID: "valve", Messages: testbed.MessageIDs(1, 2)}); r.Mail.Acked != 1 {
		t.Errorf("discarded %d messages, want only the dead one", r.Mail.Acked)
	}
	b.Expect(core.OK, testbed.ToOwner("valve", 4))
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.Shows("valve", 2, 4)
}

func TestTroubleNamesTheLetterThatDiedLast(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.WantCode(core.OK, toID("billing", 1), toID("billing", 2), giveUp("billing", 2))
	pass(b, time.Minute)
	b.Expect(core.OK, giveUp("billing", 1))

	got := troubles(b)
	if len(got) != 1 || got[0].Dead.Count != 2 || got[0].Dead.Message.ID != testbed.MessageID(1) || got[0].Dead.AgeMS != 0 {
		t.Errorf("got %+v, want two dead letters, of which the first has just died", got)
	}
}

func TestVisitorCannotFillAMailboxWithDeadLetters(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Messages: 20})
	b.Expect(core.OK, testbed.DeviceGrant("bot", "bot"))
	from := func(visitor string, n int) *Deliver {
		c := testbed.ToOwner("bot", n)
		c.Sender, c.Body.From = mail.SenderOwner+visitor, visitor
		return c
	}

	b.WantCode(core.OK, from("eve", 1), from("eve", 2), giveUp("bot", 1, 2))
	b.Expect(core.SenderFull, from("eve", 3))
	b.Expect(core.OK, from("ann", 3))

	// The sender's own limit drops copies for space, but no dead letter.
	b.Expect(core.OK, &LimitOwnerMail{Bytes: 2 * mail.ChargeOverhead})
	pass(b, time.Minute)
	room := from("eve", 4)
	room.Owner, room.Service = "", "room"
	b.Join("tab.1", b.Expect(core.OK, testbed.DeviceGrant("tab", "ann")))
	b.Expect(core.OwnerMailTooLarge, room)
	hasDead(b, "bot", 1, 2)
}

func TestDeviceKeepsItsFailureAcrossRestarts(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.WantCode(core.OK, testbed.ToOwner("valve", 1), testbed.ToOwner("valve", 2))
	fail(b, "valve", 1)
	stop(b, "valve")
	b.Expect(core.OK, testbed.ToOwner("valve", 3))
	b.WantStored(b.Saved())

	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.Shows("valve", 1)
	if got := troubles(b); len(got) != 1 || got[0].Failing.AgeMS < 30_000 || got[0].Held != 2 {
		t.Errorf("got %+v, want the failure from before the restart, and two messages behind it", got)
	}

	b.Expect(core.OK, giveUp("valve", 1))
	stop(b, "valve")
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.Shows("valve", 2, 3)
	hasDead(b, "valve", 1)
	b.Waits("valve", 2)
}

func TestCommandForAnOfflineDeviceDiesBehindItsFailure(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.Expect(core.OK, testbed.ToOwner("valve", 1))
	fail(b, "valve", 1)
	stop(b, "valve")

	brief := testbed.ToOwner("valve", 2)
	brief.TTL = 3000
	b.Deliver(brief, 0, 0)
	b.Deliver(testbed.ToOwner("valve", 3), 0, 0)
	pass(b, 2*time.Hour)
	hasDead(b, "valve", 1, 2, 3)
}

func TestFailedMessageToAServiceOutlivesTheLease(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	worker := &Grant{NS: "ns", ID: "worker", TTL: 10_000, Spec: lease.Spec{Service: "room"}}
	b.WantCode(core.OK, worker, testbed.ToRoom(1), testbed.ToRoom(2))
	fail(b, "worker", 1)
	stop(b, "worker")

	b.Expect(core.OK, worker)
	b.Shows("worker", 1)
	pass(b, 2*time.Hour)
	hasDead(b, "worker", 1)
}

func TestFailedMailOfAProgramWithAnOwnerDoesNotExpireUnseen(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.Expect(core.OK, &Grant{NS: "ns", ID: "printer", TTL: 10_000, Spec: lease.Spec{Owner: "shop", Port: 631}})
	b.WantCode(core.OK, testbed.ToOwner("shop", 1), testbed.ToOwner("shop", 2))
	fail(b, "printer", 1)
	stop(b, "printer")
	pass(b, 2*time.Hour)
	b.WantStored(b.Saved())

	if got := troubles(b); len(got) != 1 || got[0].ID != "shop" || got[0].Unread.Count != 2 {
		t.Errorf("got %+v, want two expired messages of the owner", got)
	}
}

func TestRequeuedCommandHasTheStateOfItsCopy(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.WantCode(core.OK, testbed.DeviceGrant("valve", "valve"), testbed.ToOwner("valve", 1))
	for _, step := range []struct {
		command Command
		want    mail.MessageState
	}{
		{giveUp("valve", 1), mail.MessageExpired},
		{&Requeue{NS: "ns", ID: "valve", Message: testbed.MessageID(1)}, mail.MessagePending},
		{&Ack{NS: "ns", ID: "valve", Messages: testbed.MessageIDs(1)}, mail.MessageAcked},
	} {
		b.Expect(core.OK, step.command)
		if got, _, _ := b.R.Mail().OwnerMessage("ns", "valve", testbed.MessageID(1)); got.State != step.want {
			t.Errorf("after %T: got %v, want %v", step.command, got.State, step.want)
		}
	}

	r := b.Expect(core.OK, &DeleteMail{NS: "ns", Owner: "valve", Message: new(testbed.MessageID(1))})
	if got := r.Mail.Message.State; got != mail.MessageAcked {
		t.Errorf("a late cancellation: got %v, want acked", got)
	}
}

func TestOperatorReachesTheMailOfAnOfflineDevice(t *testing.T) {
	for name, tt := range map[string]struct {
		command Command
		want    []int
	}{
		"cancel": {&DeleteMail{NS: "ns", Owner: "valve", Message: new(testbed.MessageID(1))}, []int{2, 3}},
		"delete": {&DeleteMail{NS: "ns", Owner: "valve"}, []int{3}},
		"forget": {&ForgetOwner{NS: "ns", Owner: "valve", Mailbox: "valve"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
			b.WantCode(core.OK, testbed.ToOwner("valve", 1), testbed.ToOwner("valve", 2), toID("valve", 3))
			fail(b, "valve", 1)
			stop(b, "valve")

			b.Expect(core.OK, tt.command)
			b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
			b.Shows("valve", tt.want...)
		})
	}
}

func TestNothingOvertakesACommandThatDidNotFit(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Bytes: 15})
	b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
	b.Expect(core.OK, toID("valve", 9))
	b.Deliver(testbed.ToOwner("valve", 1), 0, 1)

	small := testbed.ToOwner("valve", 2)
	small.Body.Data = []byte("1")
	b.Deliver(small, 0, 1)
	acknowledge(b, "valve", 9)
	b.Shows("valve", 1, 2)
}

func TestUnreadMailIsTroubleOnlyForPrograms(t *testing.T) {
	online := func(id, owner string) func(testbed.OwnerMail) {
		return func(b testbed.OwnerMail) { b.Expect(core.OK, testbed.DeviceGrant(id, owner)) }
	}
	offline := func(id, owner string) func(testbed.OwnerMail) {
		return func(b testbed.OwnerMail) {
			online(id, owner)(b)
			stop(b, id)
		}
	}

	mixed := func(b testbed.OwnerMail) {
		offline("tab", "ann")(b)
		offline("valve-7", "valve-7")(b)
	}

	for name, tt := range map[string]struct {
		setup             func(testbed.OwnerMail)
		id, owner, sender string
		ttl               uint64
		isTrouble         bool
	}{
		"unknown id":                    {id: "x", isTrouble: true},
		"a TTL of its own":              {id: "x", ttl: hourMS},
		"online device":                 {setup: online("x", "x"), owner: "x", isTrouble: true},
		"offline device":                {setup: offline("x", "x"), owner: "x", isTrouble: true},
		"unknown owner":                 {owner: "x", isTrouble: true},
		"unknown owner among devices":   {setup: offline("y", "y"), owner: "x", isTrouble: true},
		"unknown owner among people":    {setup: offline("tab", "ann"), owner: "x"},
		"unknown person beside devices": {setup: mixed, owner: "bob"},
		"unknown device beside people":  {setup: mixed, owner: "valve-8", isTrouble: true},
		"unknown owner, from a ticket":  {owner: "x", sender: mail.SenderOwner + "eve"},
		"online person":                 {setup: online("tab", "x"), owner: "x"},
		"offline person":                {setup: offline("tab", "x"), owner: "x"},
		"closed tab":                    {setup: offline("x", "ann"), id: "x"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			if tt.setup != nil {
				tt.setup(b)
			}

			ttl, sender := cmp.Or(tt.ttl, mail.DefaultTTL), cmp.Or(tt.sender, "from:backend")
			if tt.id != "" {
				b.Expect(core.OK, &Send{NS: "ns", ID: tt.id, Message: testbed.MessageID(1), TTL: ttl, Sender: sender})
			} else {
				b.Expect(core.OK, &Deliver{NS: "ns", Owner: tt.owner, Message: testbed.MessageID(1), TTL: ttl, Sender: sender})
			}
			pass(b, 23*time.Hour)
			pass(b, 2*time.Hour)
			b.WantStored(b.Saved())

			got := troubles(b)
			isTrouble := len(got) == 1 && got[0].ID == tt.id+tt.owner && got[0].Unread.Count == 1 && got[0].Unread.Sender == sender
			if isTrouble != tt.isTrouble || len(got) > 1 {
				t.Errorf("got %+v, want trouble: %v", got, tt.isTrouble)
			}
			if got := b.R.Mail().Totals().Expired; got != 1 {
				t.Errorf("got %d expired messages, want 1", got)
			}

			pass(b, 25*time.Hour)
			if got := troubles(b); len(got) != 0 {
				t.Errorf("a day later got %+v, want no trouble", got)
			}
		})
	}
}

// A device fails, gives up and restarts at random. It runs its commands in order, none after its death,
// and each one that has failed ends as acknowledged or as a dead letter.
func TestDeviceRunsItsCommandsInOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := newReliableMail(t, mail.Limits{Messages: 6})
		b.T = rapidTB{t, rt}
		failed, ended := map[int]bool{}, map[int]mail.MessageState{}
		sent, latest := 0, 0

		// next returns the command that the device runs now, or 0.
		next := func() int {
			page := b.R.Mail().TimelyMessages("ns", "valve", 0, 1, b.ClusterMS())
			if _, online := b.R.Leases().Get("ns", "valve"); !online || len(page.Messages) == 0 {
				return 0
			}

			n := int(page.Messages[0].ID[15])
			if n < latest || ended[n] != 0 {
				rt.Fatalf("command %d, which is %v, runs after %d", n, ended[n], latest)
			}
			latest = n
			return n
		}

		for range 80 {
			switch step, n := rapid.IntRange(0, 9).Draw(rt, "step"), next(); {
			case step < 3:
				sent++
				c := testbed.ToOwner("valve", sent)
				c.TTL = rapid.SampledFrom([]uint64{5000, 30_000, hourMS}).Draw(rt, "ttl")
				b.Entry(c)
			case step == 3:
				b.Expect(core.OK, testbed.DeviceGrant("valve", "valve"))
			case step == 4:
				b.Entry(&Evict{NS: "ns", ID: "valve"})
			case n == 0:
				pass(b, 5*time.Second)
			case step == 5:
				acknowledge(b, "valve", n)
				ended[n] = mail.MessageAcked
			case step == 6:
				b.Expect(core.OK, giveUp("valve", n))
				ended[n] = mail.MessageDead
			default:
				b.Expect(core.OK, nackOf("valve", n))
				failed[n] = true
			}
			b.Check()
		}

		b.WantStored(b.Saved())
		pass(b, 2*time.Hour)
		for n := 1; n <= sent; n++ {
			want := ended[n]
			if want == 0 && failed[n] {
				want = mail.MessageDead
			}
			if m, _ := b.R.Mail().Message("ns", "valve", testbed.MessageID(n)); want != 0 && m.State != want {
				rt.Fatalf("command %d is %v, want %v", n, m.State, want)
			}
		}
	})
}

// rapidTB lets a bench fail a property test.
type rapidTB struct {
	testing.TB
	rt *rapid.T
}

func (t rapidTB) Fatal(args ...any) { t.rt.Fatal(args...) }

func (t rapidTB) Fatalf(format string, args ...any) { t.rt.Fatalf(format, args...) }
