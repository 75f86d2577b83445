package clientsdk

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// quorumTimeout is how long a node without a leader holds a request.
const quorumTimeout = 1900 * time.Millisecond

// triesUntilTheEnd lets the only endpoint fail until the lease has run out, and counts the heartbeats.
func (b *bench) triesUntilTheEnd(l *Lease, fault modelNode) int {
	b.forgetHits()
	b.node("n1", func(n *modelNode) { *n = fault })
	pass(l.remaining())
	return len(b.record(http.MethodPost))
}

func TestALeaseKeepsTryingUntilItsEnd(t *testing.T) {
	for name, fault := range map[string]modelNode{"silent": {silent: true}, "down": {down: true}} {
		t.Run(name, func(t *testing.T) {
			overBoth(t, func(t *testing.T, b *bench, s *sessions) {
				b.client = b.dial(t, "http://n1")
				if s != nil {
					s.join(t, b.client)
				}
				l := b.register(t, nil)

				if s != nil {
					s.with(func() { s.deaf = true })
				}
				b.node("n1", func(n *modelNode) { *n = fault })
				pass(testTTL * 94 / 100)
				b.node("n1", func(n *modelNode) { *n = modelNode{} })
				pass(testTTL*6/100 - time.Millisecond)

				if left := l.remaining(); left < testTTL/4 {
					t.Errorf("the lease has %v left, want a renewal before its end", left)
				}
			})
		})
	}
}

func TestTriesKeepTheirPaceWithoutALeader(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1")
		l := b.register(t, func(r *Registration) { r.TTL = wire.DefaultTTL })

		// More than two requests at once would need a further connection.
		b.triesUntilTheEnd(l, modelNode{noLeader: true, lag: quorumTimeout})
		tries := b.record(http.MethodPost)
		for i := range len(tries) - 1 {
			if gap := tries[i+1].at.Sub(tries[i].at); gap < wire.DefaultTTL/6 {
				t.Errorf("try %d came after %v, want T/6", i+1, gap)
			}
		}
	})
}

func TestTriesComeFasterAgainWhenALeaderIsBack(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1")
		l := b.register(t, nil)
		b.node("n1", func(n *modelNode) { n.script = []answer{problem(503, wire.CodeNoLeader)} })
		pass(testTTL / 2)

		if got := b.triesUntilTheEnd(l, modelNode{silent: true}); got < 8 {
			t.Errorf("got %d tries, want at least 8", got)
		}
	})
}

func TestASlowLinkKeepsItsPace(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1")
		b.node("n1", func(n *modelNode) { n.lag = testTTL / 8 })
		l := b.register(t, nil)
		pass(testTTL / 2)

		if got := b.triesUntilTheEnd(l, modelNode{silent: true}); got > 4 {
			t.Errorf("got %d tries, want at most 4", got)
		}
	})
}

func TestHealthChecksKeepTheirPaceBesideFasterTries(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1")
		var checks journal[time.Time]
		l := b.register(t, func(r *Registration) {
			r.Health = func(context.Context) error {
				checks.add(time.Now())
				return nil
			}
		})

		if got := b.triesUntilTheEnd(l, modelNode{down: true}); got <= 3*heartbeatTries {
			t.Errorf("got %d tries, want more than those of three heartbeats", got)
		}
		times := checks.all()
		for i := range len(times) - 1 {
			if gap := times[i+1].Sub(times[i]); gap < testTTL/5 {
				t.Errorf("check %d came after %v, want about T/4", i+1, gap)
			}
		}
		if len(times) < 3 {
			t.Errorf("got %d checks, want one for the grant and at least two more", len(times))
		}
	})
}
