package clientsdk

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// testWait is the longest wait of a lease with testTTL.
const testWait = testTTL / 30

// asked returns for each heartbeat so far whether it let the node wait. s may be nil.
func (b *bench) asked(s *sessions) (list []bool) {
	if s != nil {
		for _, f := range s.heard(wire.OpHeartbeat) {
			list = append(list, strings.Contains(f.text, `"background":true`))
		}
		return list
	}
	for _, h := range b.record("POST") {
		list = append(list, h.background)
	}
	return list
}

// overBoth runs f over HTTP, where s is nil, and over a session.
func overBoth(t *testing.T, f func(t *testing.T, b *bench, s *sessions)) {
	t.Run("http", func(t *testing.T) { bubble(t, func(t *testing.T, b *bench) { f(t, b, nil) }) })
	t.Run("session", func(t *testing.T) { inSession(t, f) })
}

func TestWaitIsNoSlowLink(t *testing.T) {
	for _, trip := range []time.Duration{40 * time.Millisecond, slowAfter - time.Millisecond} {
		overBoth(t, func(t *testing.T, b *bench, s *sessions) {
			b.with(func(c *cluster) { c.wait = testWait })
			b.all(func(n *modelNode) { n.lag = trip })
			if s != nil {
				s.with(func() { s.lag = trip })
			}
			l := b.register(t, nil)
			pass(10 * time.Minute)
			if asked := b.asked(s); len(asked) < 150 || slices.Contains(asked, false) {
				t.Errorf("heartbeats that let the node wait: %v", asked)
			}
			for _, q := range []Quality{l.meter.quality(), b.client.meter.quality()} {
				if q.Mean != trip || q.P95 != trip || q.Jitter != 0 || q.Failures != 0 {
					t.Errorf("with a round trip of %v: %+v", trip, q)
				}
			}
			if told := slices.Compact(b.lease("web-1").rtt); !slices.Equal(told, []float64{float64(trip.Milliseconds())}) {
				t.Errorf("with a round trip of %v, rtt_ms is %v", trip, told)
			}
			if checks := b.record("HEAD"); len(checks) > 0 {
				t.Errorf("%d checks of nodes", len(checks))
			}
			if got, latest := l.deadline(), b.lease("web-1").deadline.Add(-testWait); got.After(latest) {
				t.Errorf("the lease is valid until %v, want at most %v", got, latest)
			}
		})
	}
}

func TestTimeoutsGrowByTheWait(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const trip = testTTL/6 - time.Millisecond
		b.client.config.RequestTimeout, b.client.transport.RequestTimeout = testTTL/6, testTTL/6
		b.with(func(c *cluster) { c.wait = testWait })
		b.all(func(n *modelNode) { n.lag = trip })
		l := b.register(t, nil)
		pass(time.Minute)
		if q := l.meter.quality(); q.Failures != 0 || q.P95 != trip {
			t.Errorf("%+v", q)
		}
	})
}

func TestReportedWaitIsClampedToTheRoundTrip(t *testing.T) {
	for waited, want := range map[int64]time.Duration{5000: 0, -5000: 40 * time.Millisecond} {
		bubble(t, func(t *testing.T, b *bench) {
			l := b.register(t, nil)
			renewed := wire.Renewed{Epoch: l.Epoch(), TTLMS: testTTL.Milliseconds(), WaitedMS: waited}
			b.all(func(n *modelNode) { n.lag, n.script = 40*time.Millisecond, []answer{{200, renewed}} })
			pass(testTTL / 2)
			if q := l.meter.quality(); q.Samples != 2 || q.Mean != want/2 {
				t.Errorf("waited_ms %d: %+v", waited, q)
			}
		})
	}
}

// The worst outage begins just before a heartbeat takes effect. It invalidates the lease if it lasts
// beyond the last try before the deadline. The limits are those of a lease that never waits, and
// renews after pace.interval.
func TestWaitShortensNoSurvivableOutage(t *testing.T) {
	const pause, twoPauses = testTTL / 48, testTTL/48 + testTTL/24 // the shortest, see pace.pauseBefore
	for name, c := range map[string]struct {
		fault modelNode
		want  time.Duration
	}{
		"silent":    {modelNode{silent: true}, 3*testTTL/6 + pause},
		"no leader": {modelNode{noLeader: true}, 2*(testTTL/4*9/10) + twoPauses},
	} {
		for _, wait := range []time.Duration{0, testWait} {
			shortest := testTTL
			for range seeds(400) {
				shortest = min(shortest, survivableOutage(t, c.fault, wait))
			}
			if t.Logf("%s, wait %v: %v", name, wait, shortest); shortest < c.want {
				t.Errorf("%s, wait %v: an outage of %v invalidates a lease, want at least %v", name, wait, shortest, c.want)
			}
		}
	}
}

func survivableOutage(t *testing.T, fault modelNode, wait time.Duration) (outage time.Duration) {
	bubble(t, func(t *testing.T, b *bench) {
		b.wait = wait
		fail := func() { b.all(func(n *modelNode) { *n = fault }) }
		var first sync.Once
		b.seen = func(req *http.Request) {
			if req.Method != http.MethodPost {
				return
			}
			if wait == 0 {
				fail()
			} else {
				first.Do(func() { time.AfterFunc(wait-1, fail) })
			}
		}
		b.register(t, nil)
		pass(testTTL - 1)
		tries := b.record("POST")
		outage = tries[len(tries)-1].at.Sub(tries[0].at) - wait
	})
	return outage
}

func TestOnlyScheduledHeartbeatsWait(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*bench, *Lease)
		want  []bool
	}{
		"retry": {func(b *bench, _ *Lease) {
			b.all(func(n *modelNode) { n.noLeader = true })
			pass(testTTL / 2)
			b.all(func(n *modelNode) { n.noLeader = false })
		}, []bool{true, false, false, false, true}},
		"on demand":   {func(_ *bench, l *Lease) { l.renewNow() }, []bool{false, true}},
		"short sleep": {func(b *bench, _ *Lease) { b.suspend(testTTL / 10) }, []bool{false, true}},
		"long sleep":  {func(b *bench, _ *Lease) { b.suspend(testTTL / 2) }, []bool{false, true}},
		"Heartbeat": {func(b *bench, l *Lease) {
			_, _ = b.client.heartbeat(background(), l.ID(), wire.Heartbeat{Epoch: l.Epoch()})
		}, []bool{false, true}},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			c.event(b, b.register(t, nil))
			pass(testTTL)
			if got := b.asked(nil); len(got) < len(c.want) || !slices.Equal(got[:len(c.want)], c.want) {
				t.Errorf("%s: heartbeats that let the node wait: %v, want %v first", name, got, c.want)
			}
		})
	}
}

func TestHeartbeatThatFollowsALateResponseDoesNotWait(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lag = testTTL/3 + time.Millisecond })
		b.register(t, nil)
		pass(time.Minute)
		if got := b.asked(nil); len(got) == 0 || slices.Contains(got, true) {
			t.Errorf("heartbeats that let the node wait: %v", got)
		}
	})
}

func TestHeartbeatAfterAFailedHealthCheckDoesNotWait(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		checks := 0
		b.register(t, func(r *Registration) {
			r.Health = func(context.Context) error {
				if checks++; checks == 2 {
					return errSick
				}
				return nil
			}
		})
		pass(testTTL * 3 / 4)
		if got := b.asked(nil); !slices.Equal(got, []bool{false, true}) {
			t.Errorf("heartbeats that let the node wait: %v", got)
		}
	})
}

func TestContenderDoesNotWait(t *testing.T) {
	overBoth(t, func(t *testing.T, b *bench, s *sessions) {
		b.client.startContender(t.Context(), lockRequest{name: "l", reg: &Registration{ID: "a", TTL: testTTL}})
		pass(time.Minute)
		if got := b.asked(s); len(got) == 0 || slices.Contains(got, true) {
			t.Errorf("heartbeats that let the node wait: %v", got)
		}
	})
}

func TestFirstHeartbeatOnANewLinkDoesNotWait(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		b.register(t, nil)
		_ = s.last().ws.NetConn().Close()
		pass(testTTL / 2)
		if got := b.asked(s); !slices.Equal(got, []bool{false, true}) {
			t.Errorf("heartbeats that let the node wait: %v", got)
		}
	})
}

func TestLinkThatBreaksDuringTheWaitCancelsTheLeaveAtOnce(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		b.register(t, func(r *Registration) { r.LeaveOnClose = 100 * time.Millisecond })
		s.with(func() { s.deaf = true })
		pass(testTTL / 3)
		s.with(func() { s.deaf = false })
		_ = s.last().ws.NetConn().Close()
		pass(time.Millisecond)
		if seq := b.lease("web-1").seq; seq < 2 {
			t.Errorf("the cluster has seq %d, want one that the link has not carried", seq)
		}
	})
}

func TestWaitingHeartbeatsAreBounded(t *testing.T) {
	overBoth(t, func(t *testing.T, b *bench, s *sessions) {
		b.with(func(c *cluster) { c.wait = testWait })
		want := maxBackgroundFrames
		if s == nil {
			want = 1 // the client has a Config.Transport
		}
		for i := range want + 10 {
			b.register(t, func(r *Registration) {
				if r.ID = fmt.Sprint("l", i); s != nil {
					r.LeaveOnClose = time.Second // keeps the lease out of batches
				}
			})
		}
		for round := range 2 {
			before := len(b.asked(s))
			pass(testTTL / 3)
			asked := slices.DeleteFunc(b.asked(s)[before:], func(asked bool) bool { return !asked })
			if len(asked) < want || round == 0 && len(asked) > want {
				t.Errorf("round %d: %d heartbeats wait, want %d", round, len(asked), want)
			}
		}
	})
}
