package collector

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// linger sends a beat that can wait so many milliseconds.
func (b *bench) linger(ms time.Duration) {
	b.renew(Renewal{Epoch: 1, Seq: 1, Due: time.Now().Add(ms * time.Millisecond)})
}

// doInStorm proposes a command with a step of 25 ms, as a session does in a reconnect storm.
func (b *bench) doInStorm(cmd registry.Command) {
	go func() { _, _, _ = b.ProposeInOrder(b.ctx, cmd, 25*time.Millisecond, nil) }()
	synctest.Wait()
}

// TestLinger checks when the first batch is sent.
func TestLinger(t *testing.T) {
	for _, test := range []struct {
		name    string
		leading bool
		call    func(b *bench)
		want    time.Duration
	}{
		{"a beat leaves at once", true, func(b *bench) { b.beat(1, 1) }, 0},
		{"unless it can wait", true, func(b *bench) { b.linger(80) }, 80 * time.Millisecond},
		{"the earliest counts", false, func(b *bench) { b.linger(80); b.linger(30); b.linger(50) }, 30*time.Millisecond - Handover},
		{"another beat ends the wait", true, func(b *bench) { b.linger(80); b.beat(2, 1) }, 0},
		{"and so does a frame", true, func(b *bench) { b.linger(80); b.forward(&registry.Renew{Beats: span(1, 2)}) }, 0},
		{"a command does not wait", true, func(b *bench) { b.linger(80); b.do(b.ctx, grant("a")) }, 0},
		{"nor a barrier", true, func(b *bench) { b.linger(80); b.await(b.ctx) }, 0},
		{"nor an expiry", true, func(b *bench) { b.linger(80); b.QueueExpiry(&registry.Expire{}) }, 0},
		{"nor a renewal by name", true, func(b *bench) { b.named("x", 1, 1) }, 0},
		{"a command that may linger", true, func(b *bench) { b.do(b.ctx, &registry.Contend{}) }, 5 * time.Millisecond},
		{"in a frame, too", true, func(b *bench) { b.forward(&registry.Contend{}) }, 5 * time.Millisecond},
		{"but not on an idle follower", false, func(b *bench) { b.do(b.ctx, &registry.Contend{}) }, 0},
		{"a deferred command", false, func(b *bench) { b.do(b.ctx, &registry.Ack{}) }, deferStep},
		{"a command whose caller expects others", true, func(b *bench) { b.doInStorm(grant("a")) }, 25 * time.Millisecond},
		{"on a follower, too", false, func(b *bench) { b.doInStorm(grant("a")); b.doInStorm(grant("b")) }, 25 * time.Millisecond},
		{"the shorter step counts", true, func(b *bench) { b.do(b.ctx, &registry.Ack{}); b.doInStorm(grant("a")) }, 25 * time.Millisecond},
		{"in either order", true, func(b *bench) { b.doInStorm(grant("a")); b.do(b.ctx, &registry.Ack{}) }, 25 * time.Millisecond},
		{"the last of a storm takes it along", true, func(b *bench) { b.doInStorm(grant("a")); b.do(b.ctx, grant("b")) }, 0},
		{"is not deferred again", true, func(b *bench) { b.forward(&registry.Ack{}) }, 0},
		{"delays no command", true, func(b *bench) { b.do(b.ctx, &registry.Ack{}); b.do(b.ctx, grant("a")) }, 0},
		{"delays no beat", true, func(b *bench) { b.do(b.ctx, &registry.Ack{}); b.beat(1, 1) }, 0},
		{"delays no barrier", true, func(b *bench) { b.do(b.ctx, &registry.Ack{}); b.await(b.ctx) }, 0},
		{"leaves with a beat that waits", true, func(b *bench) { b.do(b.ctx, &registry.Ack{}); b.linger(30) }, 30 * time.Millisecond},
		{"no lingering with another command", true, func(b *bench) { b.do(b.ctx, &registry.Contend{}); b.do(b.ctx, grant("a")) }, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := usual()
			cfg.MayDefer = func(c registry.Command) bool { _, ok := c.(*registry.Ack); return ok }
			cfg.MayLinger = func(c registry.Command) bool { _, ok := c.(*registry.Contend); return ok }
			bubble(t, cfg, func(t *testing.T, b *bench) {
				h := newHand()
				b.Attach(h, test.leading)
				began := time.Now()
				test.call(b)
				if test.want > 0 {
					h.none(t)
				}
				s := <-h
				if got := time.Since(began); got != test.want {
					t.Errorf("left after %v, want %v", got, test.want)
				}
				s.commit(1)
			})
		})
	}
}

// usual returns a configuration with all defaults.
func usual() Config {
	var c Config
	c.withDefaults()
	return c
}

func TestLingeringCommandsLeaveAFollowerABatchForUrgentOnes(t *testing.T) {
	cfg := usual()
	cfg.MayLinger = func(c registry.Command) bool { _, ok := c.(*registry.Contend); return ok }
	bubble(t, cfg, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		b.do(b.ctx, &registry.Contend{})
		first := h.next(t)
		b.do(b.ctx, &registry.Contend{})
		h.none(t)
		b.do(b.ctx, grant("a"))
		second := h.next(t)
		if len(second.Commands) != 2 {
			t.Errorf("the second batch has %v", second.Commands)
		}
		first.commit(1)
		second.commit(2)
	})
}

// counting commits every batch after a fixed time, and counts the entries.
type counting struct {
	takes   time.Duration
	mu      sync.Mutex
	entries int
	routine int
}

func (s *counting) Send(b *Batch, done func([]registry.Result, Commit, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries++
	if b.Routine {
		s.routine++
	}
	time.AfterFunc(s.takes, func() { done(echo(b), Commit{}, nil) })
}

func TestCommandOvertakesFramesOfBeats(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		for epoch := range uint64(5) {
			b.beat(epoch, 1)
		}
		if len(h) != 4 {
			t.Fatalf("%d small frames are in flight", len(h))
		}
		b.do(b.ctx, grant("a"))
		b.do(b.ctx, grant("b"))
		for _, want := range []string{"renew()1 ", "renew()1 ", "renew()1 ", "renew()1 ", "grant-a "} {
			checkShape(t, h.next(t), want)
		}
		h.none(t)
	})
}

func TestOnlyTwoLargeFramesAreInFlight(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		for range 3 {
			b.group("n", span(1, smallCount/2))
		}
		if len(h) != 2 {
			t.Errorf("%d frames are in flight", len(h))
		}
	})
}

func TestSmallBatchWaitsForTheEntryInFlight(t *testing.T) {
	for _, test := range []struct {
		name string
		then func(b *bench, first sent)
		want time.Duration
	}{
		{"until its client is back", func(b *bench, first sent) { first.commit(1); b.do(b.ctx, grant("c")) }, time.Millisecond},
		{"or stays away", func(_ *bench, first sent) { first.commit(1) }, time.Millisecond + returnWait + returnStep},
		{"or slow", func(b *bench, _ sent) { b.do(b.ctx, grant("c")) }, 10 * time.Millisecond},
		{"or the batch is large", func(b *bench, _ sent) { b.group("n", span(1, smallCount)) }, time.Millisecond},
		{"or a lease expires", func(b *bench, _ sent) { b.QueueExpiry(&registry.Expire{}) }, time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, usual(), func(t *testing.T, b *bench) {
				h, began := newHand(), time.Now()
				b.Attach(h, true)
				b.do(b.ctx, grant("a"))
				first := h.next(t)
				b.do(b.ctx, grant("b"))
				time.Sleep(time.Millisecond)
				test.then(b, first)
				<-h
				if got := time.Since(began); got != test.want {
					t.Errorf("left after %v, want %v", got, test.want)
				}
			})
		})
	}
}

// link is a follower's sink: it passes frames to the leader's collector, and counts them.
type link struct {
	leader *Collector
	frames *atomic.Int64
}

func (l link) Send(b *Batch, done func([]registry.Result, Commit, error)) {
	const hop = 100 * time.Microsecond
	l.frames.Add(1)
	time.AfterFunc(hop, func() {
		l.leader.ProposeFrame(*b, func(r []registry.Result, at Commit, err error) {
			time.AfterFunc(hop, func() { done(r, at, err) })
		})
	})
}

// trio is a leader, whose commits take 1 ms, and two followers.
type trio struct {
	*bench
	nodes  []*Collector // the leader is the first
	log    counting
	frames atomic.Int64
}

func withTrio(t *testing.T, f func(t *testing.T, c *trio)) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		c := &trio{bench: b, nodes: []*Collector{b.Collector, New(usual()), New(usual())}, log: counting{takes: time.Millisecond}}
		b.Attach(&c.log, true)
		for _, follower := range c.nodes[1:] {
			follower.Attach(link{b.Collector, &c.frames}, false)
			go follower.Run(b.ctx)
		}
		f(t, c)
	})
}

// sendIndependently sends 1,000 beats in a second, at random times to random nodes, and returns the mean latency.
func (c *trio) sendIndependently() time.Duration {
	rnd := rand.New(rand.NewPCG(1, 1))
	var sum atomic.Int64
	var calls sync.WaitGroup
	for i := range 1000 {
		time.Sleep(time.Duration(rnd.ExpFloat64() * float64(time.Millisecond)))
		node, began := c.nodes[rnd.IntN(len(c.nodes))], time.Now()
		calls.Add(1)
		node.Renew(Renewal{Epoch: uint64(i), Seq: 1}, func(RenewalResult) {
			sum.Add(int64(time.Since(began)))
			calls.Done()
		})
	}
	calls.Wait()
	return time.Duration(sum.Load()) / 1000
}

type pauseFunc func(*rand.Rand) time.Duration

func atLeast(d time.Duration) pauseFunc {
	return func(rnd *rand.Rand) time.Duration { return d + time.Duration(rnd.Int64N(int64(d))) }
}

// sendInTurn runs clients that pause after each response, and returns the mean latency.
func (c *trio) sendInTurn(nodes []*Collector, clients, each int, pause pauseFunc, cmd registry.Command) time.Duration {
	var sum atomic.Int64
	var calls sync.WaitGroup
	for i := range clients {
		calls.Go(func() {
			rnd := rand.New(rand.NewPCG(2, uint64(i)))
			for range each {
				began := time.Now()
				_, _, _ = nodes[i%len(nodes)].Propose(c.ctx, cmd)
				sum.Add(int64(time.Since(began)))
				time.Sleep(pause(rnd))
			}
		})
	}
	calls.Wait()
	return time.Duration(sum.Load()) / time.Duration(clients*each)
}

func TestBusyClientsShareEachEntry(t *testing.T) {
	for name, cmd := range map[string]registry.Command{"beats": &registry.Renew{Beats: span(1, 1)}, "grants": grant("a")} {
		for clients, longest := range map[int]time.Duration{1: time.Millisecond, 8: 1600 * time.Microsecond, 64: 1600 * time.Microsecond} {
			withTrio(t, func(t *testing.T, c *trio) {
				took := c.sendInTurn(c.nodes, clients, 100, atLeast(200*time.Microsecond), cmd)
				if took > longest || c.log.entries > 110 || c.frames.Load() > 230 {
					t.Errorf("100 %s of %d clients took %v each, in %d entries and %d frames", name, clients, took, c.log.entries, c.frames.Load())
				}
			})
		}
	}
}

func TestIndependentClientsWaitBrieflyAndShareEntries(t *testing.T) {
	withTrio(t, func(t *testing.T, c *trio) {
		if took := c.sendIndependently(); took > 2800*time.Microsecond || c.log.entries > 500 || c.log.routine != c.log.entries-routineAfter {
			t.Errorf("a beat took %v; %d of %d entries were routine", took, c.log.routine, c.log.entries)
		}
	})
}

func TestCommandsDoNotWaitForHeartbeats(t *testing.T) {
	withTrio(t, func(t *testing.T, c *trio) {
		var beats sync.WaitGroup
		defer beats.Wait()
		beats.Go(func() { c.sendIndependently() })
		if took := c.sendInTurn(c.nodes[1:], 1, 1000, atLeast(100*time.Microsecond), grant("a")); took > 1500*time.Microsecond || c.log.routine > 0 {
			t.Errorf("a grant took %v, and %d entries were routine", took, c.log.routine)
		}
	})
}

func TestSparseBeatsAreNotRoutine(t *testing.T) {
	withTrio(t, func(t *testing.T, c *trio) {
		c.sendInTurn(c.nodes, 1, 20, atLeast(time.Second), &registry.Renew{Beats: span(1, 1)})
		if c.log.routine > 0 {
			t.Errorf("%d entries were routine", c.log.routine)
		}
	})
}

func TestReadAfterWriteDoesNotWait(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		b.do(b.ctx, grant("a"))
		time.Sleep(time.Millisecond)
		h.next(t).commit(1)
		b.await(b.ctx)
		if len(h) != 1 {
			t.Error("the barrier waits")
		}
	})
}

func TestRetryDoesNotWaitForLingeringBeats(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		h, began := newHand(), time.Now()
		b.Attach(h, false)
		b.beat(2, 1)
		b.linger(80)
		h.next(t).fail(ErrNotSent)
		if <-h; time.Since(began) > failurePauseMin {
			t.Errorf("the retry left after %v", time.Since(began))
		}
	})
}
