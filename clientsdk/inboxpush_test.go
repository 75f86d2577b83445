package clientsdk

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func TestPushedMessagesAreNotAskedFor(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l := b.register(t, nil)
		got := new(journal[uint64])
		stop, ended := b.open(t, l, InboxConfig{}, func(_ context.Context, m Received) error {
			got.add(m.Offset)
			return nil
		})
		b.post(t, 10)
		pass(time.Minute)
		b.forgetHits()
		start := time.Now()
		for range 100 {
			b.post(t, 3)
			pass(100 * time.Millisecond)
		}
		if n := len(b.record("GET")); n > 5 { // usually none, but a push can come just when the inbox begins a request
			t.Errorf("%d questions while messages are pushed", n)
		}
		if list := got.all(); len(list) != 310 || !slices.IsSorted(list) {
			t.Errorf("handled %v", list)
		}
		b.wantStates(t, map[string]int{"acked": 310})
		if took := time.Since(start); took != 10*time.Second {
			t.Errorf("took %v", took)
		}
		pass(10 * time.Minute) // the inbox requests messages now and then, to find lost pushes and gaps
		if n := len(b.record("GET")); n < 10 || n > 40 {
			t.Errorf("%d questions in ten quiet minutes", n)
		}
		stop()
		<-ended
		if n := len(b.client.session.inboxes); n != 0 {
			t.Errorf("%d inboxes are kept", n)
		}
	})
}

func TestWhatPushesLeaveOutIsAskedFor(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l := b.register(t, nil)
		got := new(journal[uint64])
		stop, ended := b.open(t, l, InboxConfig{Batch: 5}, func(_ context.Context, m Received) error {
			got.add(m.Offset)
			return nil
		})
		b.post(t, 1)
		pass(time.Minute)
		for round := range 30 {
			if round%3 == 0 { // a node that leaves out some pushes
				s.with(func() { s.noPush = true })
				b.post(t, 1)
				line := s.last()
				b.with(func(*cluster) { line.seen["web-1"]++ })
				pass(time.Millisecond)
				s.with(func() { s.noPush = false })
			}
			b.post(t, 12) // more messages than there is room for
			pass(5 * time.Second)
		}
		if list := got.all(); len(list) != 1+10+360 || !slices.IsSorted(list) {
			t.Errorf("handled %d, in order: %v", len(list), slices.IsSorted(list))
		}
		stop()
		<-ended
	})
}

func TestAnInboxOutlivesItsSession(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l := b.register(t, nil)
		got := new(journal[uint64])
		stop, ended := b.open(t, l, InboxConfig{}, func(_ context.Context, m Received) error {
			got.add(m.Offset)
			return nil
		})
		for i := range 60 {
			b.post(t, 2)
			pass(time.Second)
			switch i % 20 {
			case 5:
				_ = s.last().ws.NetConn().Close()
			case 10:
				s.last().out <- map[string]string{"op": wire.OpDraining}
			case 15:
				b.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseExpired) })
			}
			pass(time.Second)
			if n := len(got.all()); n != 2*(i+1) {
				t.Fatalf("round %d: %d handled, want each within two seconds", i, n)
			}
		}
		if !slices.IsSorted(got.all()) {
			t.Errorf("handled %v", got.all())
		}
		stop()
		<-ended
	})
}

func TestPushedAgainWhatWasGivenBack(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l := b.register(t, nil)
		var tries atomic.Int64
		stop, ended := b.open(t, l, InboxConfig{Workers: 3}, func(_ context.Context, m Received) error {
			tries.Add(1)
			if m.Attempts < 3 {
				return errors.New("not yet")
			}
			return nil
		})
		b.post(t, 20)
		pass(time.Minute)
		b.forgetHits()
		b.post(t, 20)
		pass(10 * time.Second)
		b.wantStates(t, map[string]int{"acked": 40})
		if tries.Load() != 160 {
			t.Errorf("%d tries", tries.Load())
		}
		if n := len(b.record("GET")); n > 1 {
			t.Errorf("%d questions", n)
		}
		stop()
		<-ended
	})
}

// Whatever happens to sessions, nodes and epochs, each message is handled, no two workers
// have the same message, and handling begins in order.
func TestInboxUnderFaults(t *testing.T) {
	for seed := range seeds(20) {
		inSession(t, func(t *testing.T, b *bench, s *sessions) {
			random := rand.New(rand.NewPCG(seed, 0))
			l := b.register(t, nil)
			var first atomic.Uint64
			busy := map[string]*atomic.Int64{}
			began := new(journal[uint64])
			stop, ended := b.open(t, l, InboxConfig{Workers: 1 + int(seed%4), Batch: 5, Wait: 10 * time.Second}, func(ctx context.Context, m Received) error {
				var with *atomic.Int64
				b.with(func(*cluster) {
					if with = busy[m.ID]; with == nil {
						with = new(atomic.Int64)
						busy[m.ID] = with
					}
				})
				if with.Add(1) != 1 {
					t.Errorf("seed %d: %d is with two workers", seed, m.Offset)
				}
				defer with.Add(-1)
				if m.Offset > first.Load() {
					first.Store(m.Offset)
					began.add(m.Offset)
				}
				pause := time.Duration(m.Offset%5) * 100 * time.Millisecond
				if !backoff.Sleep(ctx, pause) || (m.Offset+uint64(m.Attempts))%4 == 0 {
					return errors.New("not yet")
				}
				return nil
			})
			sent := 0
			for range 60 {
				n := random.IntN(8)
				sent += n
				b.all(func(n *modelNode) { *n = modelNode{} })
				b.post(t, n)
				node := endpoints[random.IntN(3)][len("http://"):]
				switch random.IntN(9) {
				case 0:
					_ = s.last().ws.NetConn().Close()
				case 1:
					s.last().out <- map[string]string{"op": wire.OpDraining}
				case 2:
					b.node(node, func(n *modelNode) { n.down = true })
				case 3:
					b.node(node, func(n *modelNode) { n.noLeader = true })
				case 4:
					b.node(node, func(n *modelNode) { n.silent = true })
				case 5:
					b.node(node, func(n *modelNode) { n.lose = 2 })
				case 6:
					b.with(func(c *cluster) {
						if c.leases["web-1"].live {
							c.end(c.leases["web-1"], wire.CauseExpired)
						}
					})
				}
				pass(time.Duration(random.IntN(3000)) * time.Millisecond)
			}
			b.all(func(n *modelNode) { *n = modelNode{} })
			pass(2 * time.Minute)
			b.wantStates(t, map[string]int{"acked": sent})
			if len(began.all()) > sent || done(l) {
				t.Errorf("seed %d: %v", seed, l.Err())
			}
			stop()
			<-ended
		})
	}
}

func TestPushesOfAnotherLinkOrEpochBeginAnew(t *testing.T) {
	l := &Lease{hold: heldLease{epoch: 7}}
	b := &inbox{lease: l, pushReady: make(chan struct{}, 1), config: InboxConfig{Batch: 10}}
	first, second := new(transport.Link), new(transport.Link)
	for i, step := range []struct {
		link   *transport.Link
		epoch  uint64
		behind bool
		queued int
	}{{first, 7, true, 1}, {first, 7, false, 1}, {first, 7, false, 2}, {second, 7, true, 1}, {second, 7, false, 1}, {second, 8, true, 1}} {
		if !step.behind && step.queued == 1 {
			b.takePushes(uint64(i))
		}
		l.applyGrant(&wire.Grant{Epoch: step.epoch}, bootclock.Instant{})
		b.queuePushed(step.link, wire.Message{Offset: uint64(i + 1)}, transport.ReadTime{})
		if b.pushes.behind != step.behind || len(b.pushes.queue) != step.queued {
			t.Errorf("step %d: behind %v, %d queued", i, b.pushes.behind, len(b.pushes.queue))
		}
	}
}

func TestWhatIsSettledLeavesTheQueue(t *testing.T) {
	queued := func() []wire.Message {
		return []wire.Message{
			{ID: "a", Offset: 1},
			{ID: "b", Offset: 2},
			{ID: "a", Offset: 1, Attempts: 1},
			{ID: "a", Offset: 1, Attempts: 2},
			{ID: "a", Offset: 3}, // it was a dead letter and was requeued
		}
	}
	for _, e := range []struct {
		err  error
		left int
	}{{nil, 2}, {errors.New("no"), 3}} {
		b := new(inbox)
		b.pushes.queue = queued()
		b.noteSettled(&handledMessage{message: wire.Message{ID: "a", Offset: 1, Attempts: 1}, err: e.err})
		if len(b.pushes.queue) != e.left || len(b.recent) != 0 {
			t.Errorf("%v: left %+v, remembered %v", e.err, b.pushes.queue, b.recent)
		}
	}
}

func TestAckInALaterEpochCoversTheCopyOfAMessage(t *testing.T) {
	page := []wire.Message{{ID: "a", Offset: 2}}

	for epoch, want := range map[uint64]int{7: 0, 8: 1} { // within one epoch, only a requeue repeats an id
		b := &inbox{client: &Client{transport: new(transport.Client)}, lease: &Lease{hold: heldLease{epoch: 8}}, busy: map[string]uint64{"a": 1}, recent: map[string]settlement{}}
		b.pushes.queue = slices.Clone(page)
		b.handled = []handledMessage{{message: wire.Message{ID: "a", Offset: 1}, epoch: epoch}}
		b.recordSettled(b.handled, 1, nil)

		fresh, all := b.takeNewMessages(page)
		if len(b.pushes.queue) != want || len(fresh) != want || all != (want == 1) {
			t.Errorf("read in epoch %d: queued %+v, took %+v, all %v", epoch, b.pushes.queue, fresh, all)
		}
	}
}

// TestARequeuedMessageAwaitsItsEarlierSelf: while the earlier delivery is being settled,
// the requeued message is neither handled nor skipped.
func TestARequeuedMessageAwaitsItsEarlierSelf(t *testing.T) {
	b := &inbox{config: InboxConfig{Batch: 10}, busy: map[string]uint64{"a": 1}}
	page := []wire.Message{{ID: "a", Offset: 1, Attempts: 4}, {ID: "b", Offset: 2}, {ID: "a", Offset: 3}, {ID: "c", Offset: 4}}
	if fresh, all := b.takeNewMessages(page); all || len(fresh) != 1 || fresh[0].ID != "b" {
		t.Errorf("took %+v, all %v", fresh, all)
	}
	delete(b.busy, "a")
	if fresh, all := b.takeNewMessages(page[2:]); !all || len(fresh) != 2 || fresh[0].Offset != 3 {
		t.Errorf("took %+v, all %v", fresh, all)
	}
}
