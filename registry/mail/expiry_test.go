package mail_test

import (
	"reflect"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
)

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	mailSteps = 1000
)

func TestMessagesExpire(t *testing.T) {
	b := testbed.NewBench(t)
	b.SendMany(3)
	short := testbed.NewSend(4)
	short.TTL = 10_000
	b.Send(short)
	b.Send(testbed.NewSend(5))
	before := b.R.Revision()
	b.PassTime(8 * time.Second) // and a second for the send after it, and for this entry
	if b.State(4) != "expired" || b.R.Revision() != before+1 {
		t.Errorf("it is %s at revision %d", b.State(4), b.R.Revision())
	}
	page := b.R.Mail().Messages("ns", "m", 0, 10, 0)
	if len(page.Messages) != 4 || page.Next != 5 || !reflect.DeepEqual(page.Gap, &mail.Gap{From: 4, To: 4}) {
		t.Errorf("page %+v, gap %v", page, page.Gap)
	}
	b.Ack(1)
	b.PassTime(time.Hour)
	if b.R.Revision() != before+5 || b.State(5) != "expired" || b.State(1) != "acked" {
		t.Errorf("after an hour: revision %d", b.R.Revision())
	}
	b.Check()
}

func TestGapIsSeenUpToWhatWasRead(t *testing.T) {
	b := testbed.NewBench(t)
	for n := range 8 {
		c := testbed.NewSend(n + 1)
		if n%3 == 1 { // 2, 5, 8
			c.TTL = 1000
		}
		b.Send(c)
	}
	b.PassTime(time.Minute)
	for _, tt := range []struct {
		after uint64
		limit int
		want  *mail.Gap
	}{
		{0, 100, &mail.Gap{From: 2, To: 8}},
		{2, 100, &mail.Gap{From: 5, To: 8}},
		{5, 100, &mail.Gap{From: 8, To: 8}},
		{8, 100, nil},
		{0, 1, nil},
		{0, 2, &mail.Gap{From: 2, To: 2}},
		{0, 4, &mail.Gap{From: 2, To: 5}},
		{0, 5, &mail.Gap{From: 2, To: 8}},
	} {
		if page := b.R.Mail().Messages("ns", "m", tt.after, tt.limit, b.ClusterMS()); !reflect.DeepEqual(page.Gap, tt.want) {
			t.Errorf("%d after %d: gap %v, want %v", tt.limit, tt.after, page.Gap, tt.want)
		}
	}
	b.Limits(mail.Limits{TombstoneMS: 1})
	b.Entry()
	if b.State(8) != "unknown" {
		t.Fatal("tombstones are left")
	}
	if page := b.R.Mail().Messages("ns", "m", 2, 10, b.ClusterMS()); !reflect.DeepEqual(page.Gap, &mail.Gap{From: 3, To: 8}) {
		t.Errorf("with the tombstones forgotten: gap %v", page.Gap)
	}
	b.Check()
}

func TestDeadLettersExpire(t *testing.T) {
	b := testbed.NewBench(t)
	b.Limits(mail.Limits{MaxAttempts: 1, Dead: 2, DeadMS: 60_000})
	b.SendMany(4)
	b.Nack(3)
	b.Nack(1)
	before := b.R.Revision()
	b.Nack(2)
	if b.State(3) != "expired" || b.State(1) != "dead" || b.State(2) != "dead" || b.R.Revision() != before+2 {
		t.Errorf("of too many the oldest: 1 is %s, 2 %s, 3 %s", b.State(1), b.State(2), b.State(3))
	}
	b.PassTime(50 * time.Second)
	if b.State(1) != "dead" {
		t.Errorf("1 is %s too early", b.State(1))
	}
	b.PassTime(10 * time.Second)
	if b.State(1) != "expired" || b.State(4) != "pending" {
		t.Errorf("1 is %s, 4 is %s", b.State(1), b.State(4))
	}
	b.Check()
}

func TestTombstonesAreForgotten(t *testing.T) {
	b := testbed.NewBench(t)
	b.Limits(mail.Limits{Tombstones: 2, TombstoneMS: 60_000})
	b.SendMany(4)
	b.Ack(2)
	b.Ack(1, 3)
	if b.State(2) != "unknown" || b.State(1) != "acked" || b.State(3) != "acked" {
		t.Errorf("1 is %s, 2 %s, 3 %s", b.State(1), b.State(2), b.State(3))
	}
	if m := b.Send(testbed.NewSend(2)); m.Offset != 5 {
		t.Errorf("a forgotten id again: %+v", m)
	}
	b.PassTime(58 * time.Second) // and a second for the send after it, and for this entry
	if b.State(1) != "acked" {
		t.Errorf("1 is %s too early", b.State(1))
	}
	b.Entry()
	if b.State(1) != "unknown" || b.State(3) != "unknown" || b.State(4) != "pending" {
		t.Errorf("later: 1 is %s", b.State(1))
	}
	b.Check()
}

// A mailbox that was forgotten and opened again must not give its old offsets again, else
// the position of a reader would be after new messages.
func TestOffsetsAreNeverGivenAgain(t *testing.T) {
	b := testbed.NewBench(t)
	epoch := b.Grant("m")
	b.Limits(mail.Limits{Idle: 1, TombstoneMS: 1})
	b.SendMany(7)
	b.Ack(1, 2, 3, 4, 5, 6, 7)
	b.Entry()
	b.Entry()
	if b.R.Mail().Mailbox("ns", "m", 0).Last != 7 {
		t.Fatal("an idle mailbox is forgotten though there is room")
	}
	for _, id := range []string{"x", "y"} {
		c := testbed.NewSend(1)
		c.ID = id
		b.Send(c)
		b.ApplyOne(&Ack{NS: "ns", ID: id, UpTo: 1})
	}
	b.Entry()
	b.Entry()
	if got := b.R.Mail().Mailbox("ns", "m", 0); got != (mail.Mailbox{}) {
		t.Fatalf("the mailbox is kept: %+v", got)
	}
	if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", UpTo: 7}); r.Code != core.OK {
		t.Errorf("the last ack again: %+v", r)
	}
	if m := b.Send(testbed.NewSend(1)); m.Offset != 8 {
		t.Errorf("offset %d", m.Offset)
	}
	if got := b.Beat(epoch, 1); got.Pending != 1 {
		t.Errorf("a beat says that %d wait", got.Pending)
	}
	b.Check()
}

func TestExpiryIsBounded(t *testing.T) {
	b := testbed.NewBench(t)
	const n = 2*mailSteps + 10
	for i := range n {
		c := testbed.NewSend(i)
		c.TTL = 0xffff_ffff_ffff
		b.Entry(c)
	}
	b.Limits(mail.Limits{TombstoneMS: 1})
	b.PassTime(50 * 24 * time.Hour)
	if left := b.R.Mail().Mailbox("ns", "m", 0).Pending; left != n-mailSteps {
		t.Errorf("%d of %d are left after one entry", left, n)
	}
	for range 4 {
		b.Entry()
	}
	if got := b.R.Mail().Mailbox("ns", "m", 0); got.Pending != 0 || got.Tombstones != 0 {
		t.Errorf("left: %+v", got)
	}
	b.Check()
}

// TestManyDieAtOnce: if there are too many dead letters, the oldest expire first. That is
// one step in which the replica is locked. BenchmarkManyDieAtOnce measures it.
func TestManyDieAtOnce(t *testing.T) {
	b := testbed.NewBench(t)
	all := fillWithDying(t, b, 3000)
	if r, _ := b.ApplyOne(all); r.Mail.Dead != 3000 {
		t.Errorf("%+v", r.Mail)
	}
	if dead := b.R.Mail().DeadLetters("ns", "box-0", 0, 1000); len(dead) != 100 || dead[0].Offset != 2901 {
		t.Errorf("%d dead letters are left: %+v", len(dead), dead[0])
	}
	b.Check()
}

// fillWithDying fills a mailbox with n messages. It returns the nack that makes all of them
// dead letters, of which 100 are kept.
func fillWithDying(t testing.TB, b *testbed.Bench, n int) *Nack {
	b.Limits(mail.Limits{Messages: uint32(n), MaxAttempts: 1, Dead: 100})
	fillMail(t, b.R, 1, n, 1)
	b.At.Index = b.R.Index()
	all := &Nack{NS: "ns", ID: "box-0"}
	for i := range n {
		all.Messages = append(all.Messages, testbed.MessageID(i))
	}
	return all
}
