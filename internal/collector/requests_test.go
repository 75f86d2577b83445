package collector

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// TestLostLeadership fails a batch with requests of every kind. It checks which of them
// are sent to the next sink, and which get an error at once.
func TestLostLeadership(t *testing.T) {
	for _, test := range []struct {
		name    string
		err     error
		again   string // sent to the next sink
		refused bool   // the commands get err as their result
	}{
		{"indeterminate", ErrNoLeader, "renew()3 renew(n)1 named-x ", true},
		{"not sent", ErrNotSent, "renew()3 renew(n)1 named-x grant-a ", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, Config{MaxInFlight: 1}, func(t *testing.T, b *bench) {
				old, next := newHand(), newHand()
				b.await(b.ctx)
				grant := b.do(b.ctx, grant("a"))
				one := b.beat(1, 1)
				two := b.beat(2, 1)
				named := b.named("x", 9, 1)
				group := b.group("n", pack(4, 1))
				b.Attach(old, true)
				s := old.next(t)
				checkShape(t, s, "renew()2 renew(n)1 named-x grant-a ")
				b.Attach(nil, false)
				s.fail(test.err)
				three := b.beat(3, 1)
				for _, c := range []<-chan answer{one, two, named, group} {
					blocked(t, c)
				}
				b.Attach(next, true)
				s = next.next(t)
				checkShape(t, s, test.again)
				s.commit(1)
				if test.refused {
					if a := got(t, grant); !errors.Is(a.err, ErrNoLeader) || errors.Is(a.err, ErrNotSent) {
						t.Errorf("grant: %v", a.err)
					}
				} else if a := got(t, grant); a.err != nil {
					t.Error(a.err)
				}
				checkBeats(t, got(t, one), 1, 1)
				checkBeats(t, got(t, two), 2, 1)
				checkBeats(t, got(t, three), 3, 1)
				checkBeats(t, got(t, group), 4, 1)
				if a := got(t, named); a.err != nil {
					t.Error(a.err)
				}
			})
		})
	}
}

// TestComesBackInFront lets two batches fail in either order. Their requests must be
// sent again in the order of their arrival, and before later ones.
func TestComesBackInFront(t *testing.T) {
	for name, order := range map[string][2]int{"in order": {0, 1}, "out of order": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{MaxBatchBeats: 2}, func(t *testing.T, b *bench) {
				old, next := newHand(), newHand()
				b.Attach(old, false)
				var calls []<-chan answer
				for seq := range uint64(3) {
					calls = append(calls, b.beat(7, seq+1))
				}
				flights := []sent{old.next(t), old.next(t)}
				b.Attach(nil, false)
				for _, i := range order {
					flights[i].fail(ErrNoLeader)
				}
				b.Attach(next, false)
				first, second := next.next(t), next.next(t)
				first.commit(1)
				second.commit(2)
				var seqs []uint64
				for _, s := range []sent{first, second} {
					beats := s.Commands[0].(*registry.Renew).Beats
					for i := range beats.Len() {
						_, seq := beats.At(i)
						seqs = append(seqs, seq)
					}
				}
				if len(seqs) != 3 || seqs[0] != 1 || seqs[1] != 2 || seqs[2] != 3 {
					t.Errorf("sent again as %v", seqs)
				}
				for i, c := range calls {
					checkBeats(t, got(t, c), 7, uint64(i+1))
				}
			})
		})
	}
}

// TestOtherErrors: after an error other than ErrNoLeader no request is retried.
func TestOtherErrors(t *testing.T) {
	broken := errors.New("broken")
	for _, err := range []error{ErrOverloaded, broken} {
		bubble(t, Config{}, func(t *testing.T, b *bench) {
			h := newHand()
			b.Attach(h, false)
			beat := b.beat(1, 1)
			do := b.do(b.ctx, grant("a"))
			h.next(t).fail(err)
			h.next(t).fail(err)
			for _, c := range []<-chan answer{beat, do} {
				if a := got(t, c); !errors.Is(a.err, err) {
					t.Errorf("got %v, want %v", a.err, err)
				}
			}
			h.none(t)
		})
	}
}

// TestRest: a sink that fails at once is tried less and less often, and not at all when
// the callers have given up. A new sink is tried at once.
func TestRest(t *testing.T) {
	bubble(t, Config{Timeout: 2 * time.Second}, func(t *testing.T, b *bench) {
		failing := newHand()
		b.Attach(failing, false)
		ctx, cancel := context.WithTimeout(b.ctx, 2*time.Second)
		defer cancel()
		a := b.beat(1, 1)
		tries := 0
		for ctx.Err() == nil {
			select {
			case s := <-failing:
				tries++
				s.fail(ErrNotSent)
			case <-ctx.Done():
			}
		}
		if tries < 5 || tries > 50 {
			t.Errorf("%d tries in 2 s", tries)
		}
		if err := got(t, a).err; !errors.Is(err, ErrNoLeader) || !errors.Is(err, errTimeout) {
			t.Errorf("got %v", err)
		}
		next := newHand()
		beat := b.beat(2, 1)
		b.Attach(next, false)
		next.next(t).commit(1)
		checkBeats(t, got(t, beat), 2, 1)
	})
}

// TestCallerLeaves: a request that was given up is not sent or retried, and takes no
// room. Later requests are not affected.
func TestCallerLeaves(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		one, three, group := b.beat(1, 1), b.beat(3, 1), b.group("n", pack(5, 1))
		<-time.After(500 * time.Millisecond)
		two, four := b.beat(2, 1), b.beat(4, 1)
		gone, cancel := context.WithCancel(b.ctx)
		do, barrier := b.do(gone, grant("a")), b.await(gone)

		cancel()
		for _, c := range []<-chan answer{do, barrier} {
			if a := got(t, c); !errors.Is(a.err, ErrNoLeader) || !errors.Is(a.err, context.Canceled) {
				t.Errorf("got %v", a.err)
			}
		}
		<-time.After(500 * time.Millisecond)
		lost(t, one, three, group)

		h := newHand()
		b.Attach(h, false)
		s := h.next(t)
		checkShape(t, s, "renew()2 ")
		h.none(t)
		s.commit(1)
		checkBeats(t, got(t, two), 2, 1)
		checkBeats(t, got(t, four), 4, 1)
		if l, units := b.held(); units != 0 || l != (load{}) {
			t.Errorf("left over: %d, %+v", units, l)
		}
	})
}

// TestRenewalTimesOutInFlight: its caller gets the error at once. If the batch fails later, the
// renewal is not retried.
func TestRenewalTimesOutInFlight(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		h := newHand()
		one, group := b.beat(1, 1), b.group("", pack(3, 1))
		<-time.After(500 * time.Millisecond)
		two := b.beat(2, 1)
		b.Attach(h, false)
		s := h.next(t)
		checkShape(t, s, "renew()3 ")

		<-time.After(500 * time.Millisecond)
		lost(t, one, group)
		blocked(t, two)

		s.fail(ErrNoLeader)
		<-time.After(failurePauseMax)
		s = h.next(t)
		checkShape(t, s, "renew()1 ")
		s.commit(1)
		checkBeats(t, got(t, two), 2, 1)
		h.none(t)
		blocked(t, one) // it gets no second result
	})
}

// TestEachRenewalHasItsOwnTimeout: the timer of a renewal that has ended serves the next one.
func TestEachRenewalHasItsOwnTimeout(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		for range 10 {
			committed := b.group("n", pack(1, 1))
			<-time.After(600 * time.Millisecond)
			h.next(t).commit(1)
			checkBeats(t, got(t, committed), 1, 1)

			late := b.named("x", 2, 1)
			<-time.After(time.Second - time.Nanosecond)
			blocked(t, late)
			<-time.After(time.Nanosecond)
			lost(t, late)

			h.next(t).commit(2)
			blocked(t, late)
			blocked(t, committed)
		}
	})
}

// TestAllLeave: a unit is removed when all its callers have given up, even if there is
// no sink.
func TestAllLeave(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		for i := range 100 {
			b.beat(uint64(i), 1)
		}
		b.do(b.ctx, grant("a"))
		b.await(b.ctx)
		<-time.After(time.Second)
		if l, units := b.held(); units != 0 || l != (load{}) {
			t.Errorf("left over: %d, %+v", units, l)
		}
		h := newHand()
		b.Attach(h, false)
		h.none(t)
	})
}

func TestStop(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *bench) {
		h := newHand()
		run, stop := context.WithCancel(t.Context())
		c := &bench{Collector: New(Config{MaxInFlight: 1}), t: t, ctx: t.Context()}
		ran := make(chan struct{})
		go func() {
			defer close(ran)
			c.Run(run)
		}()
		c.Attach(h, true)
		flying := c.do(c.ctx, grant("flying"))
		s := h.next(t)
		beat, do := c.beat(1, 1), c.do(c.ctx, grant("a"))
		frame := c.forward(grant("f"))
		stop()
		<-ran
		late, lateFrame := c.beat(2, 1), c.forward(grant("g"))
		for _, call := range []<-chan answer{beat, do, frame, late, lateFrame, c.await(c.ctx)} {
			if a := got(t, call); !errors.Is(a.err, ErrNotSent) {
				t.Errorf("got %v", a.err)
			}
		}
		blocked(t, flying)
		s.commit(1)
		if a := got(t, flying); a.err != nil {
			t.Error(a.err)
		}
		if c.QueueExpiry(&registry.Expire{}) {
			t.Error("a burial was taken")
		}
	})
}

func TestBeatIsToldOnce(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, false)
		one, two := b.beat(1, 1), b.beat(2, 1)
		first := h.next(t)
		three := b.beat(3, 1)
		first.commit(1)
		checkBeats(t, got(t, one), 1, 1)
		second := h.next(t)
		second.fail(ErrNoLeader) // it may have been committed, and is sent again
		blocked(t, three)
		<-time.After(failurePauseMax)
		h.next(t).commit(2)
		checkBeats(t, got(t, two), 2, 1)
		checkBeats(t, got(t, three), 3, 1)
	})
}

// lost checks that the beats were given up.
func lost(t *testing.T, answers ...<-chan answer) {
	t.Helper()
	for _, c := range answers {
		if a := got(t, c); !errors.Is(a.err, ErrNoLeader) {
			t.Errorf("got %v", a.err)
		}
	}
}

// TestBeatTimesOut: a beat is given up in time, and is not sent to a leader that
// comes later.
func TestBeatTimesOut(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		one := b.beat(1, 1)
		<-time.After(100 * time.Millisecond)
		two := b.beat(2, 1) // joins the same unit, which is younger than an eighth of the timeout
		<-time.After(400 * time.Millisecond)
		three := b.beat(3, 1)
		blocked(t, one)
		<-time.After(500 * time.Millisecond)
		lost(t, one, two)
		blocked(t, three)
		<-time.After(500 * time.Millisecond)
		lost(t, three)
		if l, units := b.held(); units != 0 || l != (load{}) {
			t.Errorf("%d units are left: %+v", units, l)
		}
		h := newHand()
		b.Attach(h, false)
		h.none(t)
	})
}

// TestBeatsTimeOutOneAfterTheOther: a beat that arrives before or after another one has timed
// out gets its own timeout.
func TestBeatsTimeOutOneAfterTheOther(t *testing.T) {
	bubble(t, Config{Timeout: time.Second}, func(t *testing.T, b *bench) {
		one := b.beat(1, 1)
		<-time.After(900 * time.Millisecond)
		two := b.beat(2, 1)
		<-time.After(200 * time.Millisecond)
		three := b.beat(3, 1)
		<-time.After(time.Second)
		lost(t, one, two, three)
		if l, units := b.held(); units != 0 || l != (load{}) {
			t.Errorf("%d units are left: %+v", units, l)
		}
	})
}

func TestBeatIsRefused(t *testing.T) {
	bubble(t, Config{MaxSingles: 1}, func(t *testing.T, b *bench) {
		b.beat(1, 1)
		if a := got(t, b.beat(2, 1)); !errors.Is(a.err, ErrOverloaded) {
			t.Errorf("got %v", a.err)
		}
	})
}

// TestFramesNeedALeader: a frame gets ErrNotSent if the node does not lead, or stops
// leading while the frame waits. A frame in flight gets the result of its sink, and is
// never retried.
func TestFramesNeedALeader(t *testing.T) {
	bubble(t, Config{MaxInFlight: 1}, func(t *testing.T, b *bench) {
		log, stream := newHand(), newHand()
		frame := func() <-chan answer { return b.forward(&registry.Renew{Beats: pack(1, 1)}) }
		refused := []<-chan answer{frame()}
		b.Attach(stream, false)
		refused = append(refused, frame())
		b.Attach(log, true)
		b.await(b.ctx)
		log.next(t).commit(1)
		flying := b.forward(&registry.Renew{Beats: pack(1, 1)}, grant("a"))
		s := log.next(t)
		refused = append(refused, frame(), b.forward(grant("b")))
		b.Attach(stream, false)
		for i, c := range refused {
			if a := got(t, c); !errors.Is(a.err, ErrNotSent) {
				t.Errorf("frame %d: %v", i, a.err)
			}
		}
		s.fail(ErrNoLeader)
		if a := got(t, flying); !errors.Is(a.err, ErrNoLeader) || errors.Is(a.err, ErrNotSent) {
			t.Errorf("got %v", a.err)
		}
		stream.none(t)
	})
}

// TestBarrier: a barrier never shares an entry that was created before the call.
func TestBarrier(t *testing.T) {
	bubble(t, Config{MaxInFlight: 2}, func(t *testing.T, b *bench) {
		h := newHand()
		b.Attach(h, true)
		first := b.await(b.ctx)
		one := h.next(t)
		second := b.await(b.ctx)
		two := h.next(t)
		third, fourth := b.await(b.ctx), b.await(b.ctx)
		h.none(t)
		one.commit(10)
		shared := h.next(t)
		checkShape(t, shared, "")
		two.fail(ErrNoLeader) // a barrier can be sent again
		shared.commit(12)
		<-time.After(time.Second)
		h.next(t).commit(13)
		for i, test := range []struct {
			c    <-chan answer
			want uint64
		}{{first, 10}, {second, 13}, {third, 12}, {fourth, 12}} {
			if a := got(t, test.c); a.err != nil || a.commit.Index != test.want {
				t.Errorf("barrier %d: %+v", i, a)
			}
		}
	})
}
