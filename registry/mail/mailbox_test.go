package mail_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
)

func newBodyKey(number, offset uint64) mail.BodyKey {
	return mail.BodyKey(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, number), offset))
}

func TestSend(t *testing.T) {
	b := testbed.NewBench(t)
	out := b.Entry(testbed.NewSend(1), testbed.NewSend(2))
	for i, r := range out.Results {
		want := mail.Message{ID: testbed.MessageID(i + 1), Offset: uint64(i) + 1, State: mail.MessagePending, Size: 10, Key: newBodyKey(1, uint64(i)+1)}
		if r.Code != core.OK || r.Revision != uint64(i)+1 || r.Mail.Message != want || r.Mail.Pending != i+1 {
			t.Errorf("send %d: %+v, %+v", i+1, r, r.Mail)
		}
	}
	if !slices.Equal(out.Mail, []core.Identity{{NS: "ns", ID: "m"}}) || len(out.Events) != 0 || out.Revision != 2 {
		t.Errorf("outcome %+v", out)
	}
	box := b.R.Mail().Mailbox("ns", "m", b.ClusterMS()+5)
	if box.Pending != 2 || box.Bytes != 20 || box.Last != 2 || box.Revision != 2 || box.OldestAgeMS != 5 || box.Oldest.Offset != 1 {
		t.Errorf("mailbox %+v", box)
	}
	b.Check()
}

func TestSendAgainHasOneEffect(t *testing.T) {
	for _, tt := range []struct {
		name  string
		then  Command
		state mail.MessageState
	}{
		{"while it waits", &Check{}, mail.MessagePending},
		{"acknowledged", &Ack{NS: "ns", ID: "m", UpTo: 1}, mail.MessageAcked},
		{"a dead letter", &Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1)}, mail.MessageDead},
		{"expired", nil, mail.MessageExpired},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.Limits(mail.Limits{MaxAttempts: 1})
			b.Send(testbed.NewSend(1))
			if tt.then != nil {
				b.ApplyOne(tt.then)
			} else {
				b.PassTime(2 * time.Hour)
			}
			before := b.R.Revision()
			out := b.Entry(testbed.NewSend(1))
			r := out.Results[0]
			if r.Code != core.Duplicate || r.Mail.Message.Offset != 1 || r.Mail.Message.State != tt.state || r.Revision != before || out.Mail != nil {
				t.Errorf("again: %+v, %+v", r, r.Mail)
			}
			b.Check()
		})
	}
}

func TestMailboxesAreBounded(t *testing.T) {
	large := testbed.NewSend(9)
	large.Body.Data = []byte(strings.Repeat("x", 31))
	other := testbed.NewSend(9)
	other.ID = "other"
	for _, tt := range []struct {
		name   string
		limits mail.Limits
		send   *Send
		want   core.Code
	}{
		{"room", mail.Limits{}, testbed.NewSend(9), core.OK},
		{"as many messages as may wait", mail.Limits{Messages: 3}, testbed.NewSend(9), core.MailboxFull},
		{"in another mailbox", mail.Limits{Messages: 3}, other, core.OK},
		{"one more byte than may wait", mail.Limits{Bytes: 39}, testbed.NewSend(9), core.MailboxFull},
		{"the last byte that may wait", mail.Limits{Bytes: 40}, testbed.NewSend(9), core.OK},
		{"larger than any mailbox", mail.Limits{Bytes: 30}, large, core.MailboxFull},
		{"more than all may hold", mail.Limits{TotalBytes: 4*(10+testbed.MessageOverhead) - 1}, other, core.MailboxFull},
		{"what all may hold", mail.Limits{TotalBytes: 4 * (10 + testbed.MessageOverhead)}, other, core.OK},
		{"again, though it is full", mail.Limits{Messages: 3}, testbed.NewSend(1), core.Duplicate},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.SendMany(3)
			b.Limits(tt.limits)
			before := b.R.Revision()
			r, _ := b.ApplyOne(tt.send)
			if r.Code != tt.want || (r.Revision == before) != (tt.want != core.OK) {
				t.Errorf("code %d, revision %d after %d", r.Code, r.Revision, before)
			}
			b.Check()
		})
	}
}

func TestAck(t *testing.T) {
	for _, tt := range []struct {
		name  string
		ack   Ack
		code  core.Code
		acked int
		left  []uint64
	}{
		{"up to an offset", Ack{UpTo: 2}, core.OK, 2, []uint64{3, 4}},
		{"all", Ack{UpTo: 4}, core.OK, 4, nil},
		{"beyond the end", Ack{UpTo: 5}, core.BeyondEnd, 0, []uint64{1, 2, 3, 4}},
		{"nothing", Ack{}, core.OK, 0, []uint64{1, 2, 3, 4}},
		{"by id, in any order, twice", Ack{Messages: testbed.MessageIDs(4, 2, 4)}, core.OK, 2, []uint64{1, 3}},
		{"an id that is not known beside one that is", Ack{Messages: testbed.MessageIDs(77, 1)}, core.OK, 1, []uint64{2, 3, 4}},
		{"no id that is known", Ack{Messages: testbed.MessageIDs(77)}, core.NoMessage, 0, []uint64{1, 2, 3, 4}},
		{"both", Ack{UpTo: 1, Messages: testbed.MessageIDs(1, 3)}, core.OK, 2, []uint64{2, 4}},
		{"another mailbox", Ack{ID: "other", Messages: testbed.MessageIDs(1)}, core.NoMessage, 0, []uint64{1, 2, 3, 4}},
		{"beyond the end of a mailbox never used", Ack{ID: "other", UpTo: 1}, core.BeyondEnd, 0, []uint64{1, 2, 3, 4}},
		{"nothing of a mailbox never used", Ack{ID: "other"}, core.OK, 0, []uint64{1, 2, 3, 4}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.SendMany(4)
			tt.ack.NS = "ns"
			if tt.ack.ID == "" {
				tt.ack.ID = "m"
			}
			r, _ := b.ApplyOne(&tt.ack)
			if r.Code != tt.code || tt.code == core.OK && (r.Mail.Acked != tt.acked || tt.ack.ID == "m" && r.Mail.Pending != len(tt.left)) {
				t.Errorf("result %+v, %+v", r, r.Mail)
			}
			b.Reads(0, tt.left...)
			again, _ := b.ApplyOne(&tt.ack)
			if again.Code != tt.code || tt.code == core.OK && again.Mail.Acked != 0 || again.Revision != b.R.Revision() || r.Revision != again.Revision {
				t.Errorf("again: %+v", again)
			}
			b.Check()
		})
	}
}

func TestOnlyTheHolderAcksWithAnEpoch(t *testing.T) {
	b := testbed.NewBench(t)
	old := b.Grant("m")
	live := b.Grant("m")
	b.SendMany(2)
	other := b.Grant("other")
	for _, tt := range []struct {
		name  string
		epoch uint64
		want  core.Code
	}{
		{"an old epoch", old, core.Superseded},
		{"another id's", other, core.Superseded},
		{"one never given", 999, core.Superseded},
		{"the holder's", live, core.OK},
	} {
		before := b.R.Revision()
		nack, _ := b.ApplyOne(&Nack{NS: "ns", ID: "m", Epoch: tt.epoch, Messages: testbed.MessageIDs(1)})
		ack, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", Epoch: tt.epoch, UpTo: 1})
		if tt.want == core.Superseded && (nack.CurrentEpoch != live || ack.CurrentEpoch != live) {
			t.Errorf("%s: %d and %d are said to live", tt.name, nack.CurrentEpoch, ack.CurrentEpoch)
		}
		if nack.Code != tt.want || ack.Code != tt.want || (b.R.Revision() == before) != (tt.want != core.OK) {
			t.Errorf("%s: nack %d, ack %d", tt.name, nack.Code, ack.Code)
		}
	}
	b.ApplyOne(&Leave{NS: "ns", ID: "m", Epoch: live})
	for epoch, of := range map[uint64]uint64{old: old, live: live, other: live, 999: live} {
		if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", Epoch: epoch, UpTo: 2}); r.Code != core.Ended || r.EndRecord.Epoch != of {
			t.Errorf("epoch %d after it left: %+v", epoch, r)
		}
	}
	if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "nobody", Epoch: live}); r.Code != core.NotFound {
		t.Errorf("an id that never lived: %+v", r)
	}
	b.Reads(0, 2)
}

func TestNackComesAgainLater(t *testing.T) {
	b := testbed.NewBench(t)
	b.Limits(mail.Limits{MaxAttempts: 100})
	b.SendMany(3)
	for i, want := range []uint64{200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000} {
		out := b.Entry(&Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(2), Attempt: uint32(i) + 1})
		if r := out.Results[0]; r.Code != core.OK || r.Mail.Nacked != 1 || r.Mail.Dead != 0 || r.Mail.Pending != 3 || len(out.Mail) != 1 {
			t.Fatalf("nack %d: %+v, %+v", i+1, r, r.Mail)
		}
		early := b.R.Mail().Messages("ns", "m", 3, 10, b.ClusterMS())
		again := b.R.Mail().Messages("ns", "m", 3, 10, b.ClusterMS()+want)
		if len(early.Messages) != 0 || early.DueMS != want || early.Next != 3 {
			t.Errorf("right after nack %d: %+v", i+1, early)
		}
		if len(again.Messages) != 1 || again.Messages[0].Attempts != uint32(i)+1 || again.DueMS != 0 || again.Next != 3 {
			t.Errorf("%d ms after nack %d: %+v", want, i+1, again)
		}
	}
	b.Reads(0, 1, 3)
	b.PassTime(time.Minute)
	b.Reads(0, 1, 2, 3)
	b.Reads(2, 2, 3)
	b.Check()
}

func TestNackWithoutEffect(t *testing.T) {
	for _, tt := range []struct {
		name string
		nack Nack
		want core.Code
	}{
		{"an attempt already counted", Nack{Messages: testbed.MessageIDs(1), Attempt: 1}, core.OK},
		{"an attempt to come", Nack{Messages: testbed.MessageIDs(1), Attempt: 3}, core.OK},
		{"acknowledged", Nack{Messages: testbed.MessageIDs(2)}, core.OK},
		{"not known", Nack{Messages: testbed.MessageIDs(77)}, core.NoMessage},
		{"nothing", Nack{}, core.OK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.SendMany(3)
			b.Nack(1)
			b.Ack(2)
			before := b.R.Revision()
			tt.nack.NS, tt.nack.ID = "ns", "m"
			out := b.Entry(&tt.nack)
			if r := out.Results[0]; r.Code != tt.want || r.Revision != before || r.Mail != nil && r.Mail.Nacked != 0 || out.Mail != nil {
				t.Errorf("result %+v, %+v", r, r.Mail)
			}
			b.Check()
		})
	}
}

func TestDeadLetters(t *testing.T) {
	b := testbed.NewBench(t)
	b.SendMany(3)
	for range 4 {
		b.Nack(2)
	}
	if r := b.Nack(2, 3); r.Dead != 1 || r.Nacked != 2 || r.Pending != 2 {
		t.Errorf("the fifth nack: %+v", r)
	}
	dead := b.R.Mail().DeadLetters("ns", "m", 0, 10)
	if len(dead) != 1 || dead[0].ID != testbed.MessageID(2) || dead[0].Attempts != 5 || b.State(2) != "dead" {
		t.Errorf("dead letters %+v", dead)
	}
	if box := b.R.Mail().Mailbox("ns", "m", 0); box.Dead != 1 || box.DeadBytes != 10 || box.Bytes != 20 {
		t.Errorf("mailbox %+v", box)
	}
	b.Ack(2)
	if b.State(2) != "dead" {
		t.Error("an ack ended a dead letter")
	}
	out := b.Entry(&Requeue{NS: "ns", ID: "m", Message: testbed.MessageID(2)})
	m := out.Results[0].Mail.Message
	if m.Offset != 4 || m.Attempts != 0 || m.State != mail.MessagePending || m.Key != dead[0].Key || len(out.Mail) != 1 {
		t.Errorf("queued again: %+v", out.Results[0].Mail)
	}
	if r, _ := b.ApplyOne(&Requeue{NS: "ns", ID: "m", Message: testbed.MessageID(2)}); r.Code != core.NoMessage {
		t.Errorf("again: %+v", r)
	}
	page := b.R.Mail().Messages("ns", "m", 1, 10, b.ClusterMS()+1000)
	if len(page.Messages) != 2 || page.Next != 4 || page.Gap != nil {
		t.Errorf("page %+v", page)
	}
	b.Check()
}

func TestRequeueIsRefused(t *testing.T) {
	b := testbed.NewBench(t)
	b.Limits(mail.Limits{MaxAttempts: 1, Messages: 2})
	b.SendMany(2)
	b.Nack(1)
	b.Send(testbed.NewSend(3))
	b.Ack(2)
	for _, tt := range []struct {
		name    string
		id      string
		message int
		want    core.Code
	}{
		{"pending", "m", 3, core.NoMessage},
		{"acknowledged", "m", 2, core.NoMessage},
		{"not known", "m", 77, core.NoMessage},
		{"in a mailbox never used", "other", 1, core.NoMessage},
		{"dead", "m", 1, core.OK},
	} {
		if r, _ := b.ApplyOne(&Requeue{NS: "ns", ID: tt.id, Message: testbed.MessageID(tt.message)}); r.Code != tt.want {
			t.Errorf("%s: code %d", tt.name, r.Code)
		}
	}
	b.Nack(1)
	b.Send(testbed.NewSend(4))
	if r, _ := b.ApplyOne(&Requeue{NS: "ns", ID: "m", Message: testbed.MessageID(1)}); r.Code != core.MailboxFull || b.State(1) != "dead" {
		t.Errorf("into a full mailbox: %+v", r)
	}
	b.Check()
}

func TestPendingIsTold(t *testing.T) {
	b := testbed.NewBench(t)
	b.SendMany(2)
	first, _ := b.ApplyOne(&Grant{NS: "ns", ID: "m", TTL: 1000, Key: "k"})
	again, _ := b.ApplyOne(&Grant{NS: "ns", ID: "m", TTL: 1000, Key: "k"})
	if first.Pending != 2 || again.Pending != 2 || again.Code != core.Duplicate {
		t.Errorf("granted with %d, again with %d", first.Pending, again.Pending)
	}
	epoch := first.Lease.Epoch
	b.Send(testbed.NewSend(3))
	b.Ack(1)
	for seq, want := range map[uint64]core.Code{0: core.StaleSequence, 1: core.OK} {
		if got := b.Beat(epoch, seq); got.Code != want || got.Pending != 2 {
			t.Errorf("beat %d: %+v", seq, got)
		}
	}
	if r, _ := b.ApplyOne(&RenewNamed{NS: "ns", ID: "m", Epoch: epoch, Seq: 1}); r.Beats[0].Pending != 2 || r.Code != core.Duplicate {
		t.Errorf("named: %+v", r.Beats)
	}
	other := b.Grant("other")
	if got := b.Beat(other, 1); got.Pending != 0 {
		t.Errorf("another id's: %+v", got)
	}
}
