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

// earnCredit lets the next batches linger, as after a light load of independent clients.
func (b *bench) earnCredit() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.credit.balance = creditMax
}

// TestLinger checks when the first batch is sent, if it has credit.
func TestLinger(t *testing.T) {
	for _, test := range []struct {
		name    string
		leading bool
		call    func(b *bench)
		want    time.Duration
	}{
		{"a beat waits for company", true, func(b *bench) { b.beat(b.ctx, 1, 1) }, 20 * time.Millisecond},
		{"a small group, too", true, func(b *bench) { b.group(b.ctx, "n", span(1, 15)) }, 20 * time.Millisecond},
		{"a follower's frame, too", true, func(b *bench) { b.forward(&registry.Renew{Beats: span(1, 15)}) }, 20 * time.Millisecond},
		{"half as long on a follower", false, func(b *bench) { b.beat(b.ctx, 1, 1) }, 10 * time.Millisecond},
		{"but no command", false, func(b *bench) { b.do(b.ctx, grant("a")) }, 0},
		{"sixteen leave at once", true, func(b *bench) {
			for i := range 16 {
				b.beat(b.ctx, uint64(i), 1)
			}
		}, 0},
		{"a command does not wait", true, func(b *bench) { b.beat(b.ctx, 1, 1); b.do(b.ctx, grant("a")) }, 0},
		{"nor a barrier", true, func(b *bench) { b.beat(b.ctx, 1, 1); b.await(b.ctx) }, 0},
		{"nor a burial", true, func(b *bench) { b.beat(b.ctx, 1, 1); b.Bury(&registry.Expire{}) }, 0},
		{"nor a renewal by name", true, func(b *bench) { b.do(b.ctx, &registry.RenewNamed{}) }, 0},
		{"a command that may linger", true, func(b *bench) { b.do(b.ctx, &registry.Contend{}) }, 5 * time.Millisecond},
		{"in a frame, too", true, func(b *bench) { b.forward(&registry.Contend{}) }, 5 * time.Millisecond},
		{"but not on an idle follower", false, func(b *bench) { b.do(b.ctx, &registry.Contend{}) }, 0},
		{"nor with another command", true, func(b *bench) { b.do(b.ctx, &registry.Contend{}); b.do(b.ctx, grant("a")) }, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := usual()
			cfg.MayLinger = func(c registry.Command) bool { _, ok := c.(*registry.Contend); return ok }
			bubble(t, cfg, func(t *testing.T, b *bench) {
				h := newHand()
				b.Attach(h, test.leading)
				b.earnCredit()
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

// TestLingerEndsWithLeadership: beats that have waited for the time allowed on a
// follower do not wait longer for a new sink.
func TestLingerEndsWithLeadership(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		log, stream := newHand(), newHand()
		b.Attach(log, true)
		b.earnCredit()
		a := b.beat(b.ctx, 1, 1)
		<-time.After(10 * time.Millisecond)
		b.Attach(stream, false)
		stream.next(t).commit(1)
		checkBeats(t, got(t, a), 1, 1)
	})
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
	beats   int
}

func (s *counting) Send(b *Batch, done func([]registry.Result, Commit, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries++
	for _, cmd := range b.Commands {
		if r, ok := cmd.(*registry.Renew); ok {
			s.beats += r.Beats.Len()
		}
	}
	time.AfterFunc(s.takes, func() { done(echo(b), Commit{}, nil) })
}

// TestEntriesAtLowRates lets beats arrive at random, at a given rate. If 20 ms bring
// about sixteen beats, an entry has about as many, and no beat waits longer.
func TestEntriesAtLowRates(t *testing.T) {
	for _, test := range []struct {
		perSecond  int
		least      float64 // beats per entry
		entriesMax int     // entries in ten seconds
	}{
		{50, 1, 500}, {400, 7, 600}, {1000, 11, 900}, {5000, 11, 4600},
	} {
		bubble(t, usual(), func(t *testing.T, b *bench) {
			sink := &counting{takes: 2 * time.Millisecond}
			b.Attach(sink, true)
			b.earnCredit()
			rnd := rand.New(rand.NewPCG(1, uint64(test.perSecond)))
			var calls sync.WaitGroup
			var longest sync.Map
			for i := range 10 * test.perSecond {
				<-time.After(time.Duration(rnd.ExpFloat64() / float64(test.perSecond) * float64(time.Second)))
				calls.Go(func() {
					began := time.Now()
					if _, _, err := b.Beat(b.ctx, uint64(i), 1); err != nil {
						t.Error(err)
					}
					if took := time.Since(began); took > 22*time.Millisecond {
						longest.Store(i, took)
					}
				})
			}
			calls.Wait()
			longest.Range(func(i, took any) bool {
				t.Errorf("%d/s: beat %v took %v", test.perSecond, i, took)
				return false
			})
			mean := float64(sink.beats) / float64(sink.entries)
			t.Logf("%d/s: %d entries, %.1f beats each", test.perSecond, sink.entries, mean)
			if mean < test.least || sink.entries > test.entriesMax {
				t.Errorf("%d/s: %d entries of %.1f beats", test.perSecond, sink.entries, mean)
			}
		})
	}
}

// TestClosedLoop: clients that wait for each answer before the next request do not wait
// for each other, if there are more than LingerBeats.
func TestClosedLoop(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		sink := &counting{takes: time.Millisecond}
		b.Attach(sink, true)
		const clients, each = 64, 500
		began := time.Now()
		var calls sync.WaitGroup
		for i := range clients {
			calls.Go(func() {
				for seq := range uint64(each) {
					_, _, _ = b.Beat(b.ctx, uint64(i), seq+1)
				}
			})
		}
		calls.Wait()
		synctest.Wait()
		if took := time.Since(began); took > each*3*time.Millisecond {
			t.Errorf("%d beats in a row took %v where an entry takes 1 ms", each, took)
		}
	})
}

func TestRate(t *testing.T) {
	var r arrivalRate
	now := time.Unix(1000, 0)
	for range 1000 {
		now = now.Add(time.Millisecond)
		r.addArrivals(5, now)
	}
	if r.perSecond < 4900 || r.perSecond > 5100 {
		t.Errorf("5 a millisecond are %v/s", r.perSecond)
	}
	r.addArrivals(5, now) // at the same time as the last call
	now = now.Add(time.Hour)
	r.addArrivals(1, now)
	if got := r.waitFor(16, 20*time.Millisecond); got != 20*time.Millisecond {
		t.Errorf("after an hour of silence a beat waits %v", got)
	}
}

func TestCommandOvertakesLingeringFrames(t *testing.T) {
	bubble(t, usual(), func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		for epoch := range uint64(5) {
			b.beat(b.ctx, epoch, 1)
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
			b.group(b.ctx, "n", span(1, smallCount/2))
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
		{"until it is committed", func(_ *bench, first sent) { first.commit(1) }, time.Millisecond},
		{"or slow", func(b *bench, _ sent) { b.do(b.ctx, grant("c")) }, 10 * time.Millisecond},
		{"or the batch is large", func(b *bench, _ sent) { b.group(b.ctx, "n", span(1, smallCount)) }, time.Millisecond},
		{"or a lease expires", func(b *bench, _ sent) { b.Bury(&registry.Expire{}) }, time.Millisecond},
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
		l.leader.ProposeFrame(b.Commands, func(r []registry.Result, at Commit, err error) {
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

// sendIndependently sends beats at random times to random nodes, and waits for the results.
func (c *trio) sendIndependently(perSecond, seconds int) {
	rnd := rand.New(rand.NewPCG(1, uint64(perSecond)))
	var calls sync.WaitGroup
	for i := range perSecond * seconds {
		time.Sleep(time.Duration(rnd.ExpFloat64() / float64(perSecond) * float64(time.Second)))
		node := c.nodes[rnd.IntN(len(c.nodes))]
		calls.Go(func() { _, _, _ = node.Beat(c.ctx, uint64(i), 1) })
	}
	calls.Wait()
}

type pauseFunc func(*rand.Rand) time.Duration

func atLeast(d time.Duration) pauseFunc {
	return func(rnd *rand.Rand) time.Duration { return d + time.Duration(rnd.Int64N(int64(d))) }
}

// onBusyMachine stalls three of ten pauses for 6 ms on average.
func onBusyMachine(rnd *rand.Rand) time.Duration {
	if rnd.IntN(10) < 3 {
		return time.Duration(rnd.ExpFloat64() * float64(6*time.Millisecond))
	}
	return 100 * time.Microsecond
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

func TestFewClientsRenewAsFastAsTheyRegister(t *testing.T) {
	brief := atLeast(100 * time.Microsecond)
	for _, test := range []struct {
		name     string
		from, to int // the nodes that get the requests
		clients  int
		pause    pauseFunc
	}{
		{"one on the leader", 0, 1, 1, brief},
		{"one on a follower", 1, 2, 1, brief},
		{"one with long pauses", 1, 2, 1, atLeast(10 * time.Millisecond)},
		{"eight on the leader", 0, 1, 8, brief},
		{"eight on a follower", 1, 2, 8, brief},
		{"eight on all nodes", 0, 3, 8, brief},
		{"eight far away", 0, 3, 8, atLeast(time.Millisecond)},
	} {
		t.Run(test.name, func(t *testing.T) {
			withTrio(t, func(t *testing.T, c *trio) {
				send := func(each int, cmd registry.Command) time.Duration {
					return c.sendInTurn(c.nodes[test.from:test.to], test.clients, each, test.pause, cmd)
				}
				beat, want := &registry.Renew{Beats: span(1, 1)}, send(100, grant("a"))*6/5
				c.sendIndependently(1000, 1)
				send(15, beat) // uses up the credit
				// Enough beats that the first probes, whose cost varies with the scheduler, weigh little.
				if got := send(1200, beat); got > want {
					t.Errorf("a beat takes %v, want at most %v", got, want)
				}
			})
		})
	}
}

func TestStallsDoNotMakeFewClientsLinger(t *testing.T) {
	withTrio(t, func(t *testing.T, c *trio) {
		want := 2 * c.sendInTurn(c.nodes, 8, 100, onBusyMachine, grant("a"))
		if got := c.sendInTurn(c.nodes, 8, 600, onBusyMachine, &registry.Renew{Beats: span(1, 1)}); got > want {
			t.Errorf("a beat takes %v, want at most %v", got, want)
		}
	})
}

func TestIndependentClientsShareEntriesAndFrames(t *testing.T) {
	for _, test := range []struct{ perSecond, entriesMax, framesMax int }{{240, 45, 100}, {1000, 70, 170}, {4000, 350, 260}} {
		withTrio(t, func(t *testing.T, c *trio) {
			c.sendInTurn(c.nodes, 8, 100, atLeast(time.Millisecond), &registry.Renew{Beats: span(1, 1)})
			c.sendIndependently(test.perSecond, 2)
			entries, frames := c.log.entries, c.frames.Load()
			c.sendIndependently(test.perSecond, 2)
			entries, frames = (c.log.entries-entries)/2, (c.frames.Load()-frames)/2
			t.Logf("%d/s: %d entries and %d frames per second", test.perSecond, entries, frames)
			if entries > test.entriesMax || int(frames) > test.framesMax {
				t.Errorf("%d/s: want at most %d entries and %d frames", test.perSecond, test.entriesMax, test.framesMax)
			}
		})
	}
}
