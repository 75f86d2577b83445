package registry

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

const hourMS = 3_600_000

func newReliableMail(t testing.TB, limits mail.Limits) ownerMail {
	b := ownerMail{newBench(t)}
	b.entry(&SetRules{Level: core.ReliableMailRules}, &Serve{Term: 1, Retention: Retention{Mail: limits}})
	return b
}

func toID(id string, n int) *Send {
	return &Send{NS: "ns", ID: id, Message: messageID(n), TTL: hourMS, Body: mail.Body{Data: []byte("0123456789")}}
}

func nackOf(id string, numbers ...int) *Nack {
	return &Nack{NS: "ns", ID: id, Messages: messageIDs(numbers...), Reason: "jammed"}
}

func giveUp(id string, numbers ...int) *Nack {
	c := nackOf(id, numbers...)
	c.GiveUp = true
	return c
}

// pass lets cluster time pass.
func (b ownerMail) pass(d time.Duration) {
	b.t.Helper()
	for ; d > 0; d -= advanceMax * time.Millisecond {
		b.at.Index++
		b.r.Apply(b.at, &Entry{Wall: b.wall, Advance: uint32(min(d.Milliseconds(), advanceMax))}, b.mono)
	}
	b.check()
}

// fail nacks a message, and waits until it is due again.
func (b ownerMail) fail(id string, n int) {
	b.t.Helper()
	b.expect(core.OK, nackOf(id, n))
	b.pass(30 * time.Second)
}

func (b ownerMail) stop(id string) {
	b.t.Helper()
	l, _ := b.r.Leases().Get("ns", id)
	b.expect(core.OK, &Leave{NS: "ns", ID: id, Epoch: l.Epoch})
}

func (b ownerMail) hasDead(id string, want ...int) {
	b.t.Helper()
	var got []mail.MessageID
	for _, m := range b.r.Mail().DeadLetters("ns", id, 0, 100) {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, messageIDs(want...)) {
		b.t.Fatalf("%s has the dead letters %v, want %v", id, got, want)
	}
}

func (b ownerMail) troubles() (all []mail.Trouble) {
	for at, more := 0, true; more; {
		all, at, more = b.r.Mail().ScanTroubles(at, b.r.ClusterNow(b.mono), all)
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
	b.wantCode(core.OK, toID("billing", 1), toID("billing", 2))
	b.expect(core.OK, toID("billing", 3))
	for range 20 {
		b.fail("billing", 1)
		b.shows("billing", 1)
	}

	got := b.troubles()
	if len(got) != 1 || got[0].Failing.Count != 1 || got[0].Held != 2 || got[0].Failing.AgeMS < 600_000 {
		t.Fatalf("got %+v, want one message that has failed for 10 minutes, and two behind it", got)
	}

	// The last message has a second of its own after the first has died.
	b.pass(time.Duration(b.r.Mail().AllMessages("ns", "billing", 0, 1, b.r.core.ClusterMS)[0].ExpiresInMS) * time.Millisecond)
	b.shows("billing", 3)
	b.pass(time.Second)
	b.hasDead("billing", 1, 2, 3)
	if got := b.r.Mail().Totals().Expired; got != 3 {
		t.Errorf("got %d expired messages, want 3", got)
	}

	b.expect(core.OK, toID("billing", 4))
	b.pass(time.Hour)
	b.hasDead("billing", 1, 2, 3)
}

func TestOnlySomeFailuresHoldBack(t *testing.T) {
	fromTicket := toOwner("valve", 1)
	fromTicket.Sender = mail.SenderOwner + "visitor"
	toService := toRoom(1)
	toService.Service = "valves"

	for name, tt := range map[string]struct {
		first     Command
		unordered bool
		want      []int
	}{
		"to an id":               {first: toID("valve", 1), want: []int{1}},
		"to an owner":            {first: toOwner("valve", 1), want: []int{1}},
		"several workers":        {first: toID("valve", 1), unordered: true, want: []int{1, 2}},
		"strict despite workers": {first: strictly(toOwner("valve", 1)), unordered: true, want: []int{1}},
		"from a ticket":          {first: fromTicket, want: []int{1, 2}},
		"to a service":           {first: toService, want: []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.expect(core.OK, &Grant{NS: "ns", ID: "valve", TTL: 10_000, Spec: lease.Spec{Owner: "valve", Service: "valves"}})
			b.wantCode(core.OK, tt.first, toID("valve", 2))

			for range 10 {
				nack := nackOf("valve", 1)
				nack.Unordered = tt.unordered
				b.expect(core.OK, nack)
			}
			b.pass(time.Minute)
			b.shows("valve", tt.want...)
		})
	}
}

func TestPeopleAndRoomsGetFiveAttemptsAndNoOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		owner string
		first Command
	}{
		"to a person":        {"ann", toOwner("ann", 1)},
		"to a tab":           {"ann", toID("reader", 1)},
		"to a person's room": {"ann", toRoom(1)},
		"to a room's device": {"reader", toRoom(1)},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.join("reader.1", b.expect(core.OK, deviceGrant("reader", tt.owner)))
			b.wantCode(core.OK, tt.first, toID("reader", 2))

			for range 4 {
				b.fail("reader", 1)
				b.shows("reader", 1, 2)
			}
			b.fail("reader", 1)
			b.hasDead("reader", 1)
			if got := b.troubles(); len(got) != 0 {
				t.Errorf("got the troubles %+v, want none", got)
			}
		})
	}
}

func TestMaxAttemptsAlsoLimitsPrograms(t *testing.T) {
	b := newReliableMail(t, mail.Limits{MaxAttempts: 2})
	b.wantCode(core.OK, toID("billing", 1), toID("billing", 2))
	b.fail("billing", 1)
	b.shows("billing", 1)
	b.fail("billing", 1)
	b.shows("billing", 2)
	b.hasDead("billing", 1)
}

func TestMailThatFailedBeforeTheUpgradeGetsTheNewRules(t *testing.T) {
	b := ownerMail{newBench(t)}
	b.entry(&SetRules{Level: core.ReliableMailRules - 1})
	b.wantCode(core.OK, toID("billing", 1), toID("billing", 2))
	b.fail("billing", 1)
	b.shows("billing", 1, 2)
	b.expect(core.RulesTooOld, giveUp("billing", 1))

	b.entry(&SetRules{Level: core.ReliableMailRules})
	b.fail("billing", 1)
	b.shows("billing", 1)
	b.wantStored(b.saved())
}

func TestDeadLettersFillTheirMailbox(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Messages: 3, Dead: 1})
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.wantCode(core.OK, toID("valve", 1), toOwner("valve", 2), toOwner("valve", 3), giveUp("valve", 1, 2, 3))
	b.hasDead("valve", 1, 2, 3)

	b.expect(core.MailboxFull, toID("valve", 4))
	b.expect(core.MailboxFull, toOwner("valve", 4))
	b.stop("valve")
	b.expect(core.MailboxFull, toOwner("valve", 4))

	b.expect(core.OK, &Requeue{NS: "ns", ID: "valve", Message: messageID(2)})
	if r := b.expect(core.OK, &Discard{NS: "ns", ID: "valve", Messages: messageIDs(1, 2)}); r.Mail.Acked != 1 {
		t.Errorf("discarded %d messages, want only the dead one", r.Mail.Acked)
	}
	b.expect(core.OK, toOwner("valve", 4))
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.shows("valve", 2, 4)
}

func TestTroubleNamesTheLetterThatDiedLast(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.wantCode(core.OK, toID("billing", 1), toID("billing", 2), giveUp("billing", 2))
	b.pass(time.Minute)
	b.expect(core.OK, giveUp("billing", 1))

	got := b.troubles()
	if len(got) != 1 || got[0].Dead.Count != 2 || got[0].Dead.Message.ID != messageID(1) || got[0].Dead.AgeMS != 0 {
		t.Errorf("got %+v, want two dead letters, of which the first has just died", got)
	}
}

func TestVisitorCannotFillAMailboxWithDeadLetters(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Messages: 20})
	b.expect(core.OK, deviceGrant("bot", "bot"))
	from := func(visitor string, n int) *Deliver {
		c := toOwner("bot", n)
		c.Sender, c.Body.From = mail.SenderOwner+visitor, visitor
		return c
	}

	b.wantCode(core.OK, from("eve", 1), from("eve", 2), giveUp("bot", 1, 2))
	b.expect(core.SenderFull, from("eve", 3))
	b.expect(core.OK, from("ann", 3))

	// The sender's own limit drops copies for space, but no dead letter.
	b.expect(core.OK, &LimitOwnerMail{Bytes: 2 * mail.ChargeOverhead})
	b.pass(time.Minute)
	room := from("eve", 4)
	room.Owner, room.Service = "", "room"
	b.join("tab.1", b.expect(core.OK, deviceGrant("tab", "ann")))
	b.expect(core.OwnerMailTooLarge, room)
	b.hasDead("bot", 1, 2)
}

func TestDeviceKeepsItsFailureAcrossRestarts(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.wantCode(core.OK, toOwner("valve", 1), toOwner("valve", 2))
	b.fail("valve", 1)
	b.stop("valve")
	b.expect(core.OK, toOwner("valve", 3))
	b.wantStored(b.saved())

	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.shows("valve", 1)
	if got := b.troubles(); len(got) != 1 || got[0].Failing.AgeMS < 30_000 || got[0].Held != 2 {
		t.Errorf("got %+v, want the failure from before the restart, and two messages behind it", got)
	}

	b.expect(core.OK, giveUp("valve", 1))
	b.stop("valve")
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.shows("valve", 2, 3)
	b.hasDead("valve", 1)
	b.waits("valve", 2)
}

func TestCommandForAnOfflineDeviceDiesBehindItsFailure(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.expect(core.OK, toOwner("valve", 1))
	b.fail("valve", 1)
	b.stop("valve")

	brief := toOwner("valve", 2)
	brief.TTL = 3000
	b.deliver(brief, 0, 0)
	b.deliver(toOwner("valve", 3), 0, 0)
	b.pass(2 * time.Hour)
	b.hasDead("valve", 1, 2, 3)
}

func TestFailedMessageToAServiceOutlivesTheLease(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	worker := &Grant{NS: "ns", ID: "worker", TTL: 10_000, Spec: lease.Spec{Service: "room"}}
	b.wantCode(core.OK, worker, toRoom(1), toRoom(2))
	b.fail("worker", 1)
	b.stop("worker")

	b.expect(core.OK, worker)
	b.shows("worker", 1)
	b.pass(2 * time.Hour)
	b.hasDead("worker", 1)
}

func TestFailedMailOfAProgramWithAnOwnerDoesNotExpireUnseen(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.expect(core.OK, &Grant{NS: "ns", ID: "printer", TTL: 10_000, Spec: lease.Spec{Owner: "shop", Port: 631}})
	b.wantCode(core.OK, toOwner("shop", 1), toOwner("shop", 2))
	b.fail("printer", 1)
	b.stop("printer")
	b.pass(2 * time.Hour)
	b.wantStored(b.saved())

	if got := b.troubles(); len(got) != 1 || got[0].ID != "shop" || got[0].Unread.Count != 2 {
		t.Errorf("got %+v, want two expired messages of the owner", got)
	}
}

func TestRequeuedCommandHasTheStateOfItsCopy(t *testing.T) {
	b := newReliableMail(t, mail.Limits{})
	b.wantCode(core.OK, deviceGrant("valve", "valve"), toOwner("valve", 1))
	for _, step := range []struct {
		command Command
		want    mail.MessageState
	}{
		{giveUp("valve", 1), mail.MessageExpired},
		{&Requeue{NS: "ns", ID: "valve", Message: messageID(1)}, mail.MessagePending},
		{&Ack{NS: "ns", ID: "valve", Messages: messageIDs(1)}, mail.MessageAcked},
	} {
		b.expect(core.OK, step.command)
		if got, _, _ := b.r.Mail().OwnerMessage("ns", "valve", messageID(1)); got.State != step.want {
			t.Errorf("after %T: got %v, want %v", step.command, got.State, step.want)
		}
	}

	r := b.expect(core.OK, &DeleteMail{NS: "ns", Owner: "valve", Message: new(messageID(1))})
	if got := r.Mail.Message.State; got != mail.MessageAcked {
		t.Errorf("a late cancellation: got %v, want acked", got)
	}
}

func TestOperatorReachesTheMailOfAnOfflineDevice(t *testing.T) {
	for name, tt := range map[string]struct {
		command Command
		want    []int
	}{
		"cancel": {&DeleteMail{NS: "ns", Owner: "valve", Message: new(messageID(1))}, []int{2, 3}},
		"delete": {&DeleteMail{NS: "ns", Owner: "valve"}, []int{3}},
		"forget": {&ForgetOwner{NS: "ns", Owner: "valve", Mailbox: "valve"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			b := newReliableMail(t, mail.Limits{})
			b.expect(core.OK, deviceGrant("valve", "valve"))
			b.wantCode(core.OK, toOwner("valve", 1), toOwner("valve", 2), toID("valve", 3))
			b.fail("valve", 1)
			b.stop("valve")

			b.expect(core.OK, tt.command)
			b.expect(core.OK, deviceGrant("valve", "valve"))
			b.shows("valve", tt.want...)
		})
	}
}

func TestNothingOvertakesACommandThatDidNotFit(t *testing.T) {
	b := newReliableMail(t, mail.Limits{Bytes: 15})
	b.expect(core.OK, deviceGrant("valve", "valve"))
	b.expect(core.OK, toID("valve", 9))
	b.deliver(toOwner("valve", 1), 0, 1)

	small := toOwner("valve", 2)
	small.Body.Data = []byte("1")
	b.deliver(small, 0, 1)
	b.acknowledge("valve", 9)
	b.shows("valve", 1, 2)
}

func TestUnreadMailIsTroubleOnlyForPrograms(t *testing.T) {
	online := func(id, owner string) func(ownerMail) {
		return func(b ownerMail) { b.expect(core.OK, deviceGrant(id, owner)) }
	}
	offline := func(id, owner string) func(ownerMail) {
		return func(b ownerMail) {
			online(id, owner)(b)
			b.stop(id)
		}
	}

	mixed := func(b ownerMail) {
		offline("tab", "ann")(b)
		offline("valve-7", "valve-7")(b)
	}

	for name, tt := range map[string]struct {
		setup             func(ownerMail)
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
				b.expect(core.OK, &Send{NS: "ns", ID: tt.id, Message: messageID(1), TTL: ttl, Sender: sender})
			} else {
				b.expect(core.OK, &Deliver{NS: "ns", Owner: tt.owner, Message: messageID(1), TTL: ttl, Sender: sender})
			}
			b.pass(23 * time.Hour)
			b.pass(2 * time.Hour)
			b.wantStored(b.saved())

			got := b.troubles()
			isTrouble := len(got) == 1 && got[0].ID == tt.id+tt.owner && got[0].Unread.Count == 1 && got[0].Unread.Sender == sender
			if isTrouble != tt.isTrouble || len(got) > 1 {
				t.Errorf("got %+v, want trouble: %v", got, tt.isTrouble)
			}
			if got := b.r.Mail().Totals().Expired; got != 1 {
				t.Errorf("got %d expired messages, want 1", got)
			}

			b.pass(25 * time.Hour)
			if got := b.troubles(); len(got) != 0 {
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
		b.t = rapidTB{t, rt}
		failed, ended := map[int]bool{}, map[int]mail.MessageState{}
		sent, latest := 0, 0

		// next returns the command that the device runs now, or 0.
		next := func() int {
			page := b.r.Mail().TimelyMessages("ns", "valve", 0, 1, b.r.core.ClusterMS)
			if _, online := b.r.Leases().Get("ns", "valve"); !online || len(page.Messages) == 0 {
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
				c := toOwner("valve", sent)
				c.TTL = rapid.SampledFrom([]uint64{5000, 30_000, hourMS}).Draw(rt, "ttl")
				b.entry(c)
			case step == 3:
				b.expect(core.OK, deviceGrant("valve", "valve"))
			case step == 4:
				b.entry(&Evict{NS: "ns", ID: "valve"})
			case n == 0:
				b.pass(5 * time.Second)
			case step == 5:
				b.acknowledge("valve", n)
				ended[n] = mail.MessageAcked
			case step == 6:
				b.expect(core.OK, giveUp("valve", n))
				ended[n] = mail.MessageDead
			default:
				b.expect(core.OK, nackOf("valve", n))
				failed[n] = true
			}
			b.check()
		}

		b.wantStored(b.saved())
		b.pass(2 * time.Hour)
		for n := 1; n <= sent; n++ {
			want := ended[n]
			if want == 0 && failed[n] {
				want = mail.MessageDead
			}
			if m, _ := b.r.Mail().Message("ns", "valve", messageID(n)); want != 0 && m.State != want {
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

func (t rapidTB) Fatal(args ...any)                 { t.rt.Fatal(args...) }
func (t rapidTB) Fatalf(format string, args ...any) { t.rt.Fatalf(format, args...) }
