package mail_test

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

// sentMessage names a message of the script.
type sentMessage struct {
	mailbox string
	number  int
}

// deliver sends a message and acknowledges it.
func deliver(b *testbed.Bench, m sentMessage) {
	b.T.Helper()
	send := testbed.NewSend(m.number)
	send.ID = m.mailbox
	b.Send(send)
	b.Entry(&Ack{NS: "ns", ID: m.mailbox, Messages: testbed.MessageIDs(m.number)})
}

func remembers(b *testbed.Bench, m sentMessage) bool {
	_, known := b.R.Mail().Message("ns", m.mailbox, testbed.MessageID(m.number))
	return known
}

// fitTombstones applies what the leader would propose, each time in the same millisecond.
func fitTombstones(b *testbed.Bench, configured Retention, capacity uint64) {
	b.T.Helper()
	for range 1000 {
		change := b.R.FitTombstones(b.Mono, configured, capacity)
		if change == nil {
			return
		}
		b.At.Index++
		b.R.Apply(b.At, &Entry{Wall: b.Wall, Proposer: b.Node, Commands: []Command{change}}, b.Mono)
	}
	b.T.Fatal("the leader keeps proposing a new age of tombstones")
}

func newServingBench(t *testing.T) *testbed.Bench {
	c := testbed.NewTickingBench(t)
	c.Entry(&SetRules{Level: core.LatestRules})
	return c.Bench
}

func TestOldestTombstonesGiveWayToASmallDisk(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		b := newServingBench(t)
		mailboxes := rapid.IntRange(1, 40).Draw(r, "mailboxes")
		var sent []sentMessage
		for number := range rapid.IntRange(1, 200).Draw(r, "messages") {
			m := sentMessage{fmt.Sprint("box", rapid.IntRange(1, mailboxes).Draw(r, "mailbox")), number}
			deliver(b, m)
			sent = append(sent, m)
		}
		b.Entry() // time passes
		share := rapid.Uint64Range(0, 2*weightOf(sent)).Draw(r, "share")

		fitTombstones(b, Retention{}, share*testbed.TombstoneShare)

		// The script's own result: nothing goes below the share, and above it the oldest make some slack.
		kept := sent
		for weightOf(sent) > share && weightOf(kept) > share-share/64 {
			kept = kept[1:]
		}
		for i, m := range sent {
			if got, want := remembers(b, m), i >= len(sent)-len(kept); got != want {
				r.Fatalf("message %d of %d: got remembered %t, want %t", i, len(sent), got, want)
			}
		}
		if b.R.Retention() != (Retention{}) {
			r.Fatalf("got the retention %+v, want the configured one", b.R.Retention())
		}
		b.Check()
	})
}

// weightOf returns the documented weight of the tombstones of some messages, and of their mailboxes.
func weightOf(messages []sentMessage) uint64 {
	mailboxes := map[string]bool{}
	for _, m := range messages {
		mailboxes[m.mailbox] = true
	}
	return uint64(128*len(messages) + 384*len(mailboxes))
}

func TestBacklogEvictsNoTombstone(t *testing.T) {
	b := newServingBench(t)
	acked := sentMessage{"box", 1}
	deliver(b, acked)
	b.SendMany(100)

	fitTombstones(b, Retention{}, weightOf([]sentMessage{acked})*testbed.TombstoneShare)

	if !remembers(b, acked) {
		t.Error("the tombstone is gone, want it kept")
	}
}

func TestOnlyAServingLeaderFitsTombstones(t *testing.T) {
	b := newServingBench(t)
	deliver(b, sentMessage{"box", 1})
	if got := b.R.FitTombstones(b.Mono, Retention{}, math.MaxUint64); got != nil {
		t.Errorf("on a large disk: got %+v, want no command", got)
	}

	b.R.Expiry().Depose()
	if got := b.R.FitTombstones(b.Mono, Retention{}, 1); got != nil {
		t.Errorf("on a follower: got %+v, want no command", got)
	}
}
