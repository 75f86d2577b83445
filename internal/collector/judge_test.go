package collector

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// TestExpirationsComeLast: an expiration waits while any request that arrived before it is
// waiting. Later requests may overtake the expiration, but do not delay it.
func TestExpirationsComeLast(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1, MaxBatchBeats: 10, MaxBatchCommands: 1}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.await(b.ctx)
		last := h.next(t)
		b.group("n", span(1, 9))
		b.group("n", span(1, 8))
		b.do(b.ctx, grant("a"))
		b.do(b.ctx, grant("b"))
		b.do(b.ctx, grant("c"))
		b.QueueExpiry(&registry.Expire{Expirations: make([]expiry.Expiration, 3)})
		b.group("n", span(1, 7))
		b.do(b.ctx, grant("d"))
		for _, want := range []string{
			"renew(n)9 grant-a ",
			"renew(n)8 grant-b ",
			"renew(n)7 grant-c expire3 ",
			"grant-d ",
		} {
			last.commit(1)
			last = h.next(t)
			checkShape(t, last, want)
		}
	})
}

// TestExpirationsLeaveInParts: a large number of expirations is sent in several batches, with
// other requests between them, so that these do not wait long.
func TestExpirationsLeaveInParts(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1, MaxBatchExpirations: 5}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.await(b.ctx)
		last := h.next(t)
		for _, n := range []int{2, 2, 3, 9, 1} {
			b.QueueExpiry(&registry.Expire{Expirations: make([]expiry.Expiration, n)})
		}
		b.do(b.ctx, grant("a"))
		for _, want := range []string{"grant-a expire2 expire2 ", "expire3 ", "expire9 ", "expire1 "} {
			last.commit(1)
			last = h.next(t)
			checkShape(t, last, want)
		}
	})
}

func TestUrgentExpirationsOvertakeOnlyExpirations(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1, MaxBatchExpirations: 5, MaxBatchCommands: 1}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.await(b.ctx)
		last := h.next(t)
		for range 3 {
			b.QueueExpiry(&registry.Expire{Expirations: make([]expiry.Expiration, 5)})
		}
		b.do(b.ctx, grant("a"))
		b.do(b.ctx, grant("b"))
		b.QueueUrgentExpiry(&registry.Expire{Expirations: make([]expiry.Expiration, 1)})
		for _, want := range []string{"grant-a expire5 ", "grant-b expire1 expire5 ", "expire5 "} {
			last.commit(1)
			last = h.next(t)
			checkShape(t, last, want)
		}
	})
}

func TestExpirationsAreDropped(t *testing.T) {
	one := &registry.Expire{Expirations: make([]expiry.Expiration, 1)}
	bubble(t, Config{MaxInFlight: 1, MaxExpirations: 2}, func(t *testing.T, b *bench) {
		h, stream := newHand(), newHand()
		if b.QueueExpiry(one) {
			t.Error("taken without a sink")
		}
		b.Attach(h, true)
		b.QueueExpiry(one) // in flight
		s := h.next(t)
		checkShape(t, s, "expire1 ")
		for i, want := range []bool{true, true, false} {
			if b.QueueExpiry(one) != want {
				t.Errorf("burial %d: taken is %v", i, !want)
			}
		}
		b.Attach(stream, false)
		if b.QueueExpiry(one) {
			t.Error("taken by a follower")
		}
		s.fail(ErrNoLeader)
		b.Attach(h, true)
		stream.none(t)
		h.none(t)
	})
}

// renewalWaits says whether the collector has a renewal of the epoch with a higher seq.
func renewalWaits(c *Collector, epoch, seq uint64) bool {
	overdue := []expiry.Overdue{{Epoch: epoch, Seq: seq}}
	c.MarkHeard(overdue)
	return overdue[0].Heard
}

func TestMarkHeardSeesAllThatIsNotAnswered(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.group("n", span(1, 16)) // beats 1 to 16 are in flight
		s := h.next(t)
		b.beat(20, 5)
		b.beat(20, 3)
		b.group("", pack(21, 7, 22, 7))
		b.named("x", 23, 9)
		b.forward(&registry.Renew{Beats: pack(24, 2)}, grant("a"), &registry.Renew{NS: "n", Beats: pack(25, 2)})
		overdue := []expiry.Overdue{
			{Epoch: 1, Seq: 0, Heard: true}, // Heard is the expected result
			{Epoch: 16, Seq: 0, Heard: true},
			{Epoch: 17, Seq: 0},
			{Epoch: 20, Seq: 4, Heard: true},
			{Epoch: 21, Seq: 6, Heard: true},
			{Epoch: 22, Seq: 7},
			{Epoch: 23, Seq: 8, Heard: true},
			{Epoch: 24, Seq: 1, Heard: true},
			{Epoch: 25, Seq: 1, Heard: true},
			{Epoch: 99, Seq: 0},
		}
		asked := slices.Clone(overdue)
		for i := range asked {
			asked[i].Heard = false
		}
		b.MarkHeard(asked)
		for i, want := range overdue {
			if asked[i] != want {
				t.Errorf("got %+v, want %+v", asked[i], want)
			}
		}
		for _, want := range overdue {
			if want.Heard && renewalWaits(b.Collector, want.Epoch, want.Seq+1) {
				t.Errorf("epoch %d was heard of beyond the seq that came", want.Epoch)
			}
		}
		s.commit(1)
		if renewalWaits(b.Collector, 1, 0) || !renewalWaits(b.Collector, 20, 4) {
			t.Error("what was answered still counts, or what is on its way does not")
		}
		h.next(t).commit(2)
		if renewalWaits(b.Collector, 20, 4) {
			t.Error("what was answered still counts")
		}
	})
}

// full returns a collector with so many waiting beats, in groups of 10,000.
func full(t testing.TB, beats int) *Collector {
	c := New(Config{})
	c.Attach(newHand(), true)
	for first := 1; first < beats; first += 10_000 {
		c.ProposeFrame(Batch{Commands: []registry.Command{&registry.Renew{Beats: span(uint64(first), 10_000)}}}, func(_ []registry.Result, _ Commit, err error) {
			t.Errorf("a frame was answered: %v", err)
		})
	}
	return c
}

// TestMarkHeardKeepsNothingOfTheBeats: the memory that MarkHeard allocates depends on
// the number of overdue leases and groups, not on the number of waiting beats.
func TestMarkHeardKeepsNothingOfTheBeats(t *testing.T) {
	c := full(t, 450_000)
	overdue := []expiry.Overdue{{Epoch: 450_000}, {Epoch: 450_001}}
	if n := testing.AllocsPerRun(5, func() { c.MarkHeard(overdue) }); n > 20 {
		t.Errorf("%v allocations while 450,000 beats wait in 45 groups", n)
	}
	if !overdue[0].Heard || overdue[1].Heard {
		t.Errorf("got %+v", overdue)
	}
}
