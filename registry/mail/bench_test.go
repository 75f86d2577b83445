package mail_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// fillMail sends n messages to each of some mailboxes, in entries of a thousand.
func fillMail(t testing.TB, r *Replica, mailboxes, n, size int) {
	t.Helper()
	body := make([]byte, size)
	for box := range mailboxes {
		for i := 0; i < n; i += 1000 {
			var e Entry
			for j := range min(1000, n-i) {
				e.Commands = append(e.Commands, &Send{
					NS: "ns", ID: fmt.Sprint("box-", box), Message: testbed.MessageID(i + j), TTL: 3_600_000, Body: mail.Body{From: "billing", Data: body},
				})
			}
			out := r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
			if last := out.Results[len(out.Results)-1]; last.Code != core.OK {
				t.Fatalf("message %d of mailbox %d: code %d", i, box, last.Code)
			}
			r.Flush(func(record.Kind, []byte, []byte) {})
		}
	}
}

// A pending message of 200 bytes takes at most 100 bytes of live heap, since its body is in
// the state DB only.
func TestMessagesAreSmall(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes it too slow")
	}
	r, boxes := NewReplica("n1"), testenv.Length(10, 100)
	before := testbed.Heap()
	fillMail(t, r, boxes, 10_000, 200)
	after := testbed.Heap()
	t.Logf("%d bytes", after-before)
	if messages := boxes * 10_000; int(after-before) > 100*messages {
		t.Errorf("%d messages cost %d bytes", messages, after-before)
	}
	runtime.KeepAlive(r)
}

// mailRound is how many messages are sent or acknowledged between two stops of the
// benchmark's timer.
const mailRound = 500

// BenchmarkApplySend sends one message to a mailbox that has pending messages already.
// The new messages end while the timer is stopped.
func BenchmarkApplySend(b *testing.B) {
	mailboxes(b, func(b *testing.B, l *testbed.Populated, sends, acks []Command) {
		for i := 0; b.Loop(); i++ {
			if i%mailRound == 0 {
				b.StopTimer()
				l.Commit(acks...)
				renumber(sends, acks, i)
				l.FlushAll()
				b.StartTimer()
			}
			if c := l.Commit(sends[i%mailRound]).Results[0].Code; c != core.OK {
				b.Fatalf("message %d: code %d", i, c)
			}
		}
	})
}

// BenchmarkApplyAck acknowledges one message of a mailbox with many. They are sent while
// the timer is stopped.
func BenchmarkApplyAck(b *testing.B) {
	mailboxes(b, func(b *testing.B, l *testbed.Populated, sends, acks []Command) {
		for i := 0; b.Loop(); i++ {
			if i%mailRound == 0 {
				b.StopTimer()
				renumber(sends, acks, i)
				l.Commit(sends...)
				l.FlushAll()
				b.StartTimer()
			}
			if out := l.Commit(acks[i%mailRound]).Results[0]; out.Mail.Acked != 1 {
				b.Fatalf("message %d: %+v", i, out)
			}
		}
	})
}

// mailboxes runs a benchmark with mailboxes of different numbers of pending messages.
func mailboxes(b *testing.B, f func(b *testing.B, l *testbed.Populated, sends, acks []Command)) {
	for _, waiting := range []int{0, 1000, 9000} {
		b.Run(fmt.Sprintf("waiting=%d", waiting), func(b *testing.B) {
			l := testbed.NewPopulated(b, 1)
			fillMail(b, l.Replica, 1, waiting, 200)
			sends, acks := make([]Command, mailRound), make([]Command, mailRound)
			renumber(sends, acks, 0)
			b.ReportAllocs()
			f(b, l, sends, acks)
		})
	}
}

// renumber gives a round of messages, and their acknowledgements, new ids.
func renumber(sends, acks []Command, i int) {
	body := mail.Body{From: "billing", Data: make([]byte, 200)}
	for j := range sends {
		id := testbed.MessageID(1_000_000 + i + j)
		sends[j] = &Send{NS: "ns", ID: "box-0", Message: id, TTL: 3_600_000, Body: body}
		acks[j] = &Ack{NS: "ns", ID: "box-0", Messages: []mail.MessageID{id}}
	}
}

// BenchmarkReadMessages reads a page of a hundred from a full mailbox.
func BenchmarkReadMessages(b *testing.B) {
	r := NewReplica("n1")
	fillMail(b, r, 1, 10_000, 200)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if page := r.Mail().Messages("ns", "box-0", uint64(i%9900), 100, 0); len(page.Messages) != 100 {
			b.Fatalf("%d messages", len(page.Messages))
		}
	}
	testbed.ReportPerItem(b, 100, "message")
}

// BenchmarkManyDieAtOnce applies a nack that makes all messages of a full mailbox dead
// letters. No other command keeps the replica locked for so long.
func BenchmarkManyDieAtOnce(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		bench := testbed.NewBench(b)
		all := fillWithDying(b, bench, 10_000)
		b.StartTimer()
		bench.ApplyOne(all)
	}
}
