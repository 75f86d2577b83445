package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

func TestValidEndsExactlyAtTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		sent := time.Now() // the model answers without delay
		b.all(func(n *modelNode) { n.down = true })
		if got := l.deadline(); !got.Equal(sent.Add(testTTL)) {
			t.Errorf("deadline %v, want %v", got, sent.Add(testTTL))
		}
		pass(testTTL - 1)
		if epoch, valid := l.Fence(); !valid || epoch == 0 || l.remaining() != 1 {
			t.Errorf("1 ns before: epoch %d, valid %v, remaining %v", epoch, valid, l.remaining())
		}
		pass(1)
		if epoch, valid := l.Fence(); valid || epoch == 0 || l.Valid() || l.remaining() != 0 {
			t.Errorf("at the deadline: epoch %d, valid %v, remaining %v", epoch, valid, l.remaining())
		}
	})
}

func TestValidCountsFromTheSending(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.delay, n.lag = 300*time.Millisecond, 700*time.Millisecond })
		l := b.register(t, nil)
		if got := l.remaining(); got != testTTL-time.Second {
			t.Errorf("a grant that took 1 s leaves %v, want T less 1 s", got)
		}
		pass(testTTL/3*9/10 - time.Second - 1) // just before the first heartbeat is due
		b.forgetHits()
		for len(b.record("POST")) == 0 {
			pass(time.Millisecond)
		}
		pass(time.Second)
		sent := b.record("POST")[0].at
		if got, want := l.remaining(), testTTL-time.Since(sent); got != want {
			t.Errorf("a renewal leaves %v, want %v, T since its sending", got, want)
		}
	})
}

func TestDuplicateCountsFromTheFirstTry(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1", "http://n2")
		l := b.register(t, nil)
		b.forgetHits()
		b.all(func(n *modelNode) { n.lose = 1 }) // each node loses the answer to one renewal that took effect
		for len(b.record("POST")) < 3 {
			pass(time.Millisecond)
		}
		first := b.record("POST")[0].at
		if got, want := l.remaining(), testTTL-time.Since(first); got != want {
			t.Errorf("%v are left, want %v, T since the first try", got, want)
		}
		if cluster := b.lease("web-1").deadline; cluster.Before(l.deadline()) {
			t.Errorf("the holder counts to %v, the cluster only to %v", l.deadline(), cluster)
		}
	})
}

// The holder must never take its lease for valid longer than the cluster does, whatever is
// lost or late.
func TestHolderNeverOutlivesTheLease(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		names := []string{"n1", "n2", "n3"}
		faults := []modelNode{
			{}, {down: true}, {lose: 2}, {silent: true}, {delay: testTTL / 7}, {lag: testTTL / 5}, {noLeader: true}, {delay: testTTL / 4}, {},
		}
		for step := range 4000 {
			if step%7 == 0 {
				b.node(names[step/7%3], func(n *modelNode) { *n = faults[step*step/49%len(faults)] })
			}
			pass(500 * time.Millisecond)
			lease := b.lease("web-1")
			if epoch, valid := l.Fence(); valid && (!lease.live || lease.epoch != epoch) {
				t.Fatalf("step %d: the holder believes in epoch %d, the cluster in %d (live %v)", step, epoch, lease.epoch, lease.live)
			}
		}
	})
}

// A lease is kept over a connection whose round trip is between T/6 and almost T/2, with
// little more than one request for each heartbeat.
func TestSlowLineCarriesTheLease(t *testing.T) {
	for _, ttl := range []time.Duration{wire.MinTTL, 3 * time.Second, testTTL} {
		for _, percent := range []time.Duration{15, 20, 30, 45} { // percent of T
			t.Run(fmt.Sprintf("T %v, round trip %d %%", ttl, percent), func(t *testing.T) {
				bubble(t, func(t *testing.T, b *bench) {
					way := ttl * percent / 200
					b.all(func(n *modelNode) { n.delay, n.lag = way, way })
					lost := new(journal[*LostError])
					l := b.register(t, func(r *Registration) { r.TTL, r.Exclusive, r.OnLost = ttl, true, lost.add })
					epoch := l.Epoch()
					b.forgetHits()
					for range 1000 {
						pass(ttl / 10)
						if !l.Valid() || l.Epoch() != epoch || l.currentStatus().State != Connected {
							t.Fatalf("valid %v, %+v, lost %v", l.Valid(), l.currentStatus(), lost.all())
						}
					}
					if n := len(b.record("POST")); n > 350 && percent < 30 {
						t.Errorf("%d heartbeats in 100 T", n)
					}
				})
			})
		}
	}
}

// An answer can arrive when the next endpoint is already asked. It still proves that the
// lease was renewed when its heartbeat was sent, or later.
func TestLateAnswerCounts(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		b.forgetHits()
		b.all(func(n *modelNode) { n.lag = testTTL / 4 })
		for len(b.record("POST")) == 0 {
			pass(time.Millisecond)
		}
		sent := b.record("POST")[0].at
		pass(testTTL/4 + time.Millisecond)
		if got, want := l.remaining(), testTTL-time.Since(sent); got != want || l.currentStatus().State != Connected {
			t.Errorf("%v are left, want %v; %+v", got, want, l.currentStatus())
		}
	})
}

func TestSuspendEndsValidAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		lost := new(journal[*LostError])
		l := b.register(t, func(r *Registration) { r.OnLost = lost.add })
		first := l.Epoch()
		pass(time.Second)
		b.suspend(time.Hour)
		if l.Valid() {
			t.Error("valid after an hour of sleep, of which no timer knows")
		}
		pass(testTTL / 2)
		if !l.Valid() || l.Epoch() <= first {
			t.Errorf("half a T after waking: epoch %d after %d, valid %v", l.Epoch(), first, l.Valid())
		}
		if got := lost.all(); len(got) != 1 || got[0].cause != wire.CauseExpired {
			t.Errorf("reported %v", got)
		}
	})
}

// A machine that slept for less than T renews its lease when it wakes, whatever T is. Its
// timers have not moved while it slept.
func TestHeartbeatLeavesOnWaking(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, 10 * time.Minute, 24 * time.Hour} {
		for _, part := range []time.Duration{40, 70, 90} { // percent of T
			bubble(t, func(t *testing.T, b *bench) {
				l := b.register(t, func(r *Registration) { r.TTL = ttl })
				epoch := l.Epoch()
				pass(ttl / 100)
				b.forgetHits()
				b.suspend(ttl * part / 100)
				pass(min(ttl/24, time.Second))
				if n := len(b.record("POST")); n != 1 || l.remaining() < ttl*9/10 || l.Epoch() != epoch {
					t.Errorf("T %v, asleep for %d %% of it: %d heartbeats on waking, %v left", ttl, part, n, l.remaining())
				}
				b.forgetHits()
				pass(ttl / 5)
				if n := len(b.record("POST")); n != 0 {
					t.Errorf("T %v: %d heartbeats more within T/5", ttl, n)
				}
			})
		}
	}
}

// A node that does not answer when the machine wakes costs no lease, although less than the
// usual T/6 is left to wait for it.
func TestALeaseOutlivesASleepAndASilentNode(t *testing.T) {
	for _, ttl := range []time.Duration{3 * time.Second, testTTL, time.Minute} {
		bubble(t, func(t *testing.T, b *bench) {
			l := b.register(t, func(r *Registration) { r.TTL = ttl })
			epoch := l.Epoch()
			b.node(b.record("PUT")[0].node, func(n *modelNode) { n.silent = true })
			b.suspend(ttl * 85 / 100)
			pass(ttl / 2)
			if !l.Valid() || l.Epoch() != epoch {
				t.Errorf("T %v: valid %v, epoch %d (was %d)", ttl, l.Valid(), l.Epoch(), epoch)
			}
		})
	}
}

func TestClockTakesTheGreater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		boot := time.Duration(0)
		c := bootclock.Clock{Boot: func() time.Duration { return boot }}
		then := c.Now()
		pass(time.Minute)
		if got := c.Since(then); got != time.Minute {
			t.Errorf("boot clock unknown: %v, want the minute of package time", got)
		}
		boot = time.Hour
		if got := c.Since(then); got != time.Hour {
			t.Errorf("after a suspend: %v, want an hour", got)
		}
	})
}

func TestBootClockRunsOnlyInRealTime(t *testing.T) {
	c := bootclock.New()
	before := c.Boot()
	time.Sleep(20 * time.Millisecond)
	if after := c.Boot(); before < 0 || after <= before {
		t.Errorf("boot clock ran from %v to %v", before, after)
	}
	synctest.Test(t, func(t *testing.T) {
		c := bootclock.New()
		if got := c.Since(c.Now()); got != 0 {
			t.Errorf("%v passed in a bubble whose time stood still", got)
		}
	})
}

func TestContextEndsWithTheLease(t *testing.T) {
	endings := map[string]struct {
		end  func(*testing.T, *bench, *Lease)
		want error
	}{
		"leave":    {func(t *testing.T, _ *bench, l *Lease) { _, _ = l.Leave(t.Context()) }, ErrLeft},
		"close":    {func(_ *testing.T, b *bench, _ *Lease) { _ = b.client.Close() }, ErrClosed},
		"takeover": {func(t *testing.T, b *bench, _ *Lease) { b.register(t, nil) }, ErrReplaced},
	}
	for name, ending := range endings {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				l := b.register(t, nil)
				ctx, first := l.Context(), l.Epoch()

				b.suspend(2 * testTTL)
				pass(testTTL)
				if l.Epoch() <= first || ctx.Err() != nil {
					t.Fatalf("after an expiry: got epoch %d and %v, want an epoch above %d and no error", l.Epoch(), ctx.Err(), first)
				}

				ending.end(t, b, l)
				<-ctx.Done()
				if cause := context.Cause(ctx); !errors.Is(cause, ending.want) || !errors.Is(l.Err(), cause) || !done(l) {
					t.Errorf("got the cause %v, Err %v and done %v, want %v twice and true", cause, l.Err(), done(l), ending.want)
				}
			})
		})
	}
}
