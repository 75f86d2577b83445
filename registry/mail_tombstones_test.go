package registry

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
)

// sentMessage names a message of the script.
type sentMessage struct {
	mailbox string
	number  int
}

// deliver sends a message and acknowledges it.
func (b *bench) deliver(m sentMessage) {
	b.t.Helper()
	send := newSend(m.number)
	send.ID = m.mailbox
	b.send(send)
	b.entry(&Ack{NS: "ns", ID: m.mailbox, Messages: messageIDs(m.number)})
}

func (b *bench) remembers(m sentMessage) bool {
	_, known := b.r.Mail().Message("ns", m.mailbox, messageID(m.number))
	return known
}

// fitTombstones applies what the leader would propose, each time in the same millisecond.
func (b *bench) fitTombstones(configured Retention, capacity uint64) {
	b.t.Helper()
	for range 1000 {
		change := b.r.FitTombstones(b.mono, configured, capacity)
		if change == nil {
			return
		}
		b.at.Index++
		b.r.Apply(b.at, &Entry{Wall: b.wall, Proposer: b.node, Commands: []Command{change}}, b.mono)
	}
	b.t.Fatal("the leader keeps proposing a new age of tombstones")
}

func newServingBench(t *testing.T) *bench {
	c := newTickingBench(t)
	c.entry(&SetRules{Level: core.LatestRules})
	return c.bench
}

func TestOldestTombstonesGiveWayToASmallDisk(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		b := newServingBench(t)
		mailboxes := rapid.IntRange(1, 40).Draw(r, "mailboxes")
		var sent []sentMessage
		for number := range rapid.IntRange(1, 200).Draw(r, "messages") {
			m := sentMessage{fmt.Sprint("box", rapid.IntRange(1, mailboxes).Draw(r, "mailbox")), number}
			b.deliver(m)
			sent = append(sent, m)
		}
		b.entry() // time passes
		share := rapid.Uint64Range(0, 2*weightOf(sent)).Draw(r, "share")

		b.fitTombstones(Retention{}, share*tombstoneShare)

		// The script's own result: nothing goes below the share, and above it the oldest make some slack.
		kept := sent
		for weightOf(sent) > share && weightOf(kept) > share-share/64 {
			kept = kept[1:]
		}
		for i, m := range sent {
			if got, want := b.remembers(m), i >= len(sent)-len(kept); got != want {
				r.Fatalf("message %d of %d: got remembered %t, want %t", i, len(sent), got, want)
			}
		}
		if b.r.retention != (Retention{}) {
			r.Fatalf("got the retention %+v, want the configured one", b.r.retention)
		}
		b.check()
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
	b.deliver(acked)
	b.sendMany(100)

	b.fitTombstones(Retention{}, weightOf([]sentMessage{acked})*tombstoneShare)

	if !b.remembers(acked) {
		t.Error("the tombstone is gone, want it kept")
	}
}

func TestOnlyAServingLeaderFitsTombstones(t *testing.T) {
	b := newServingBench(t)
	b.deliver(sentMessage{"box", 1})
	if got := b.r.FitTombstones(b.mono, Retention{}, math.MaxUint64); got != nil {
		t.Errorf("on a large disk: got %+v, want no command", got)
	}

	b.r.Expiry().Depose()
	if got := b.r.FitTombstones(b.mono, Retention{}, 1); got != nil {
		t.Errorf("on a follower: got %+v, want no command", got)
	}
}
