package registry

import (
	"reflect"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestMessagesExpire(t *testing.T) {
	b := newBench(t)
	b.sendMany(3)
	short := newSend(4)
	short.TTL = 10_000
	b.send(short)
	b.send(newSend(5))
	before := b.r.Revision()
	b.passTime(8 * time.Second) // and a second for the send after it, and for this entry
	if b.state(4) != "expired" || b.r.Revision() != before+1 {
		t.Errorf("it is %s at revision %d", b.state(4), b.r.Revision())
	}
	page := b.r.Mail().Messages("ns", "m", 0, 10, 0)
	if len(page.Messages) != 4 || page.Next != 5 || !reflect.DeepEqual(page.Gap, &mail.Gap{From: 4, To: 4}) {
		t.Errorf("page %+v, gap %v", page, page.Gap)
	}
	b.ack(1)
	b.passTime(time.Hour)
	if b.r.Revision() != before+5 || b.state(5) != "expired" || b.state(1) != "acked" {
		t.Errorf("after an hour: revision %d", b.r.Revision())
	}
	b.check()
}

func TestGapIsSeenUpToWhatWasRead(t *testing.T) {
	b := newBench(t)
	for n := range 8 {
		c := newSend(n + 1)
		if n%3 == 1 { // 2, 5, 8
			c.TTL = 1000
		}
		b.send(c)
	}
	b.passTime(time.Minute)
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
		if page := b.r.Mail().Messages("ns", "m", tt.after, tt.limit, b.r.core.ClusterMS); !reflect.DeepEqual(page.Gap, tt.want) {
			t.Errorf("%d after %d: gap %v, want %v", tt.limit, tt.after, page.Gap, tt.want)
		}
	}
	b.limits(mail.Limits{TombstoneMS: 1})
	b.entry()
	if b.state(8) != "unknown" {
		t.Fatal("tombstones are left")
	}
	if page := b.r.Mail().Messages("ns", "m", 2, 10, b.r.core.ClusterMS); !reflect.DeepEqual(page.Gap, &mail.Gap{From: 3, To: 8}) {
		t.Errorf("with the tombstones forgotten: gap %v", page.Gap)
	}
	b.check()
}

func TestDeadLettersExpire(t *testing.T) {
	b := newBench(t)
	b.limits(mail.Limits{MaxAttempts: 1, Dead: 2, DeadMS: 60_000})
	b.sendMany(4)
	b.nack(3)
	b.nack(1)
	before := b.r.Revision()
	b.nack(2)
	if b.state(3) != "expired" || b.state(1) != "dead" || b.state(2) != "dead" || b.r.Revision() != before+2 {
		t.Errorf("of too many the oldest: 1 is %s, 2 %s, 3 %s", b.state(1), b.state(2), b.state(3))
	}
	b.passTime(50 * time.Second)
	if b.state(1) != "dead" {
		t.Errorf("1 is %s too early", b.state(1))
	}
	b.passTime(10 * time.Second)
	if b.state(1) != "expired" || b.state(4) != "pending" {
		t.Errorf("1 is %s, 4 is %s", b.state(1), b.state(4))
	}
	b.check()
}

func TestTombstonesAreForgotten(t *testing.T) {
	b := newBench(t)
	b.limits(mail.Limits{Tombstones: 2, TombstoneMS: 60_000})
	b.sendMany(4)
	b.ack(2)
	b.ack(1, 3)
	if b.state(2) != "unknown" || b.state(1) != "acked" || b.state(3) != "acked" {
		t.Errorf("1 is %s, 2 %s, 3 %s", b.state(1), b.state(2), b.state(3))
	}
	if m := b.send(newSend(2)); m.Offset != 5 {
		t.Errorf("a forgotten id again: %+v", m)
	}
	b.passTime(58 * time.Second) // and a second for the send after it, and for this entry
	if b.state(1) != "acked" {
		t.Errorf("1 is %s too early", b.state(1))
	}
	b.entry()
	if b.state(1) != "unknown" || b.state(3) != "unknown" || b.state(4) != "pending" {
		t.Errorf("later: 1 is %s", b.state(1))
	}
	b.check()
}

// A mailbox that was forgotten and opened again must not give its old offsets again, else
// the position of a reader would be after new messages.
func TestOffsetsAreNeverGivenAgain(t *testing.T) {
	b := newBench(t)
	epoch := b.grant("m")
	b.limits(mail.Limits{Idle: 1, TombstoneMS: 1})
	b.sendMany(7)
	b.ack(1, 2, 3, 4, 5, 6, 7)
	b.entry()
	b.entry()
	if b.r.Mail().Mailbox("ns", "m", 0).Last != 7 {
		t.Fatal("an idle mailbox is forgotten though there is room")
	}
	for _, id := range []string{"x", "y"} {
		c := newSend(1)
		c.ID = id
		b.send(c)
		b.applyOne(&Ack{NS: "ns", ID: id, UpTo: 1})
	}
	b.entry()
	b.entry()
	if got := b.r.Mail().Mailbox("ns", "m", 0); got != (mail.Mailbox{}) {
		t.Fatalf("the mailbox is kept: %+v", got)
	}
	if r, _ := b.applyOne(&Ack{NS: "ns", ID: "m", UpTo: 7}); r.Code != core.OK {
		t.Errorf("the last ack again: %+v", r)
	}
	if m := b.send(newSend(1)); m.Offset != 8 {
		t.Errorf("offset %d", m.Offset)
	}
	if got := b.beat(epoch, 1); got.Pending != 1 {
		t.Errorf("a beat says that %d wait", got.Pending)
	}
	b.check()
}

func TestExpiryIsBounded(t *testing.T) {
	b := newBench(t)
	const n = 2*mailSteps + 10
	for i := range n {
		c := newSend(i)
		c.TTL = 0xffff_ffff_ffff
		b.entry(c)
	}
	b.limits(mail.Limits{TombstoneMS: 1})
	b.passTime(50 * 24 * time.Hour)
	if left := b.r.Mail().Mailbox("ns", "m", 0).Pending; left != n-mailSteps {
		t.Errorf("%d of %d are left after one entry", left, n)
	}
	for range 4 {
		b.entry()
	}
	if got := b.r.Mail().Mailbox("ns", "m", 0); got.Pending != 0 || got.Tombstones != 0 {
		t.Errorf("left: %+v", got)
	}
	b.check()
}

func TestClusterNow(t *testing.T) {
	b := newBench(t)
	b.r.Expiry().Tick(0)
	tick := func(d time.Duration) {
		for end := b.mono + d; b.mono < end; {
			b.mono += expiry.TickEvery
			b.r.Expiry().Tick(b.mono)
		}
	}
	short := newSend(1)
	short.TTL = 2000
	b.send(short)
	sent := b.r.core.ClusterMS
	tick(1980 * time.Millisecond)
	if b.r.NeedsEntry(b.mono) {
		t.Error("overdue too early")
	}
	tick(expiry.TickEvery)
	if !b.r.NeedsEntry(b.mono) {
		t.Error("not overdue")
	}
	if got := b.r.ClusterNow(b.mono + 7*time.Millisecond); got != sent+2007 {
		t.Errorf("%d ms after", got-sent)
	}
	tick(time.Minute)
	if got := b.r.ClusterNow(b.mono); got != sent+maxAheadMS {
		t.Errorf("runs ahead by %d ms", got-sent)
	}
	b.entry()
	if got := b.r.ClusterNow(b.mono); got != b.r.core.ClusterMS {
		t.Errorf("right after an entry %d ms ahead", got-b.r.core.ClusterMS)
	}
	b.passTime(time.Second)
	if b.state(1) != "expired" || b.r.NeedsEntry(b.mono) {
		t.Errorf("it is %s, overdue %v", b.state(1), b.r.NeedsEntry(b.mono))
	}
	b.limits(mail.Limits{TombstoneMS: 1000})
	tick(900 * time.Millisecond)
	if b.r.NeedsEntry(b.mono) {
		t.Error("a tombstone is worth an entry too early")
	}
	tick(time.Second)
	if !b.r.NeedsEntry(b.mono) {
		t.Error("a tombstone is kept too long")
	}
}

// TestManyDieAtOnce: if there are too many dead letters, the oldest expire first. That is
// one step in which the replica is locked. BenchmarkManyDieAtOnce measures it.
func TestManyDieAtOnce(t *testing.T) {
	b := newBench(t)
	all := fillWithDying(t, b, 3000)
	if r, _ := b.applyOne(all); r.Mail.Dead != 3000 {
		t.Errorf("%+v", r.Mail)
	}
	if dead := b.r.Mail().DeadLetters("ns", "box-0", 0, 1000); len(dead) != 100 || dead[0].Offset != 2901 {
		t.Errorf("%d dead letters are left: %+v", len(dead), dead[0])
	}
	b.check()
}

// fillWithDying fills a mailbox with n messages. It returns the nack that makes all of them
// dead letters, of which 100 are kept.
func fillWithDying(t testing.TB, b *bench, n int) *Nack {
	b.limits(mail.Limits{Messages: uint32(n), MaxAttempts: 1, Dead: 100})
	fillMail(t, b.r, 1, n, 1)
	b.at.Index = b.r.Index()
	all := &Nack{NS: "ns", ID: "box-0"}
	for i := range n {
		all.Messages = append(all.Messages, messageID(i))
	}
	return all
}
