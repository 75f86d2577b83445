package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestLeaveEndsTheLeaseNow(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		epoch := l.Epoch()
		cert, err := l.Leave(t.Context())
		if err != nil || cert == nil || cert.Epoch != epoch || cert.Cause != wire.CauseLeft {
			t.Fatalf("certificate %+v, error %v", cert, err)
		}
		if b.lease("web-1").live || l.Valid() || l.Epoch() != 0 || !done(l) || !errors.Is(l.Err(), ErrLeft) {
			t.Errorf("valid %v, epoch %d, done %v, error %v", l.Valid(), l.Epoch(), done(l), l.Err())
		}
		again, err := l.Leave(t.Context())
		if err != nil || again == nil || *again != *cert {
			t.Errorf("left again: %+v, %v", again, err)
		}
	})
}

func TestLeaveAfterTheContextEnded(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ctx, cancel := context.WithCancel(t.Context())
		l, err := b.client.Register(ctx, Registration{ID: "web-1"})
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		synctest.Wait()
		if cert, err := l.Leave(t.Context()); err != nil || cert == nil || b.lease("web-1").live {
			t.Errorf("certificate %v, error %v", cert, err)
		}
	})
}

func TestLeaveOfWhatIsGone(t *testing.T) {
	for _, cause := range []string{wire.CauseExpired, wire.CauseEvicted, wire.CauseReplaced} {
		bubble(t, func(t *testing.T, b *bench) {
			l := b.register(t, nil)
			b.with(func(c *cluster) { c.end(c.leases["web-1"], cause) })
			cert, err := l.Leave(t.Context())
			if err != nil || cert == nil || cert.Cause != cause {
				t.Errorf("%s: certificate %+v, error %v", cause, cert, err)
			}
		})
	}
}

func TestLeaveIsTriedAgain(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		b.all(func(n *modelNode) { n.noLeader = true })
		if _, err := l.Leave(t.Context()); !IsNoLeader(err) {
			t.Fatalf("no quorum: %v", err)
		}
		if l.Valid() {
			t.Error("valid, though it may end at any moment")
		}
		b.all(func(n *modelNode) { *n = modelNode{lose: 1} })
		b.node("n3", func(n *modelNode) { n.lose = 0 })
		if cert, err := l.Leave(t.Context()); err != nil || cert == nil || cert.Cause != wire.CauseLeft {
			t.Errorf("lost answers: %+v, %v", cert, err)
		}
	})
}

func TestLeaveBeforeTheGrant(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.down = true })
		l := b.client.Start(t.Context(), Registration{ID: "web-1"})
		pass(time.Minute)
		if cert, err := l.Leave(t.Context()); cert != nil || err != nil || !errors.Is(l.Err(), ErrLeft) {
			t.Errorf("nothing was ever sent: %v, %v, ended with %v", cert, err, l.Err())
		}
	})
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.silent = true })
		l := b.client.Start(t.Context(), Registration{ID: "web-1"})
		pass(time.Minute)
		if cert, err := l.Leave(t.Context()); cert != nil || !transport.IsUnreachable(err) || !errors.Is(l.Err(), ErrLeft) {
			t.Errorf("whether it was granted is not known: %v, %v, ended with %v", cert, err, l.Err())
		}
	})
}

// stages bring a lease with a TTL of one day to the moments when the client asks for a
// grant.
var stages = map[string]func(b *bench, l *Lease){
	"first": func(*bench, *Lease) {},
	"after a loss": func(b *bench, l *Lease) {
		pass(time.Second)
		b.all(func(n *modelNode) { n.down = true })
		b.suspend(25 * time.Hour)
		pass(time.Second)
	},
	"reclaiming": func(b *bench, l *Lease) {
		pass(time.Second)
		b.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseEvicted) })
		pass(9 * time.Hour) // until the next heartbeat learns of the eviction
		b.all(func(n *modelNode) { n.down = true })
		pass(30 * time.Hour) // until the client may ask for the id again
	},
}

// ways are the ways in which the answer to a grant can be missing.
var ways = map[string]modelNode{
	"late":       {lag: time.Second},
	"very late":  {lag: time.Minute},
	"lost":       {lose: 2},
	"in a queue": {delay: 3 * time.Second},
}

// midGrant runs f while a grant is under way, for each stage and each way.
func midGrant(t *testing.T, f func(t *testing.T, b *bench, l *Lease, stop context.CancelFunc)) {
	for stage, reach := range stages {
		for way, fault := range ways {
			for _, exclusive := range []bool{false, true} {
				if exclusive && way != "lost" && !testenv.Full() {
					continue
				}
				t.Run(fmt.Sprintf("%s, %s, exclusive %v", stage, way, exclusive), func(t *testing.T) {
					bubble(t, func(t *testing.T, b *bench) {
						var armed, sent atomic.Bool
						b.seen = func(r *http.Request) {
							if r.Method == "PUT" && armed.Load() && !sent.Swap(true) {
								b.all(func(n *modelNode) { *n = fault })
							}
						}
						armed.Store(stage == "first")
						ctx, stop := context.WithCancel(t.Context())
						defer stop()
						l := b.client.Start(ctx, Registration{ID: "web-1", TTL: 24 * time.Hour, Exclusive: exclusive, Reclaim: true})
						reach(b, l)
						armed.Store(true)
						b.all(func(n *modelNode) { n.down = false })
						for range 100_000 {
							if sent.Load() {
								break
							}
							pass(50 * time.Millisecond)
						}
						if stage != "first" { // the context of Start has no effect after the first grant
							stop = func() { l.cancel(context.Canceled) }
						}
						f(t, b, l, stop)
					})
				})
			}
		}
	}
}

func TestLeaveWhileAGrantIsOnItsWay(t *testing.T) {
	midGrant(t, func(t *testing.T, b *bench, l *Lease, _ context.CancelFunc) {
		_, err := l.Leave(t.Context())
		if err != nil { // then the client tries again in the background
			b.all(func(n *modelNode) { *n = modelNode{} })
			pass(giveBackRetry.Max)
		}
		if left := b.lease("web-1"); left.live {
			t.Errorf("Leave returned %v, and epoch %d lives on for a day", err, left.epoch)
		}
		pass(time.Hour) // the requests that were under way have arrived by now
		if left := b.lease("web-1"); left.live {
			t.Errorf("an hour after Leave epoch %d lives", left.epoch)
		}
	})
}

// Leave registers the id to use up the key, and runs out of time. Only then is the first registration refused.
func TestLeaveGivesBackItsOwnGrantAfterALateRefusal(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var sent atomic.Bool
		b.seen = func(*http.Request) {
			if !sent.Swap(true) {
				time.Sleep(200 * time.Millisecond)
				b.all(func(n *modelNode) { *n = modelNode{script: []answer{problem(429, wire.CodeRateLimited)}} })
			}
		}
		b.all(func(n *modelNode) { n.lag = time.Second })
		l := b.dial(t, "http://n1").Start(t.Context(), Registration{ID: "web-1", TTL: time.Hour})
		pass(100 * time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		left := make(chan error, 1)
		go func() {
			_, err := l.Leave(ctx)
			left <- err
		}()

		// The release in the background starts in the instant in which Leave returns.
		pass(249 * time.Millisecond)
		live := b.lease("web-1").live
		if err := <-left; err == nil || !live {
			t.Fatalf("Leave has not left a grant behind, and returned %v", err)
		}

		pass(time.Second)
		if b.lease("web-1").live {
			t.Error("the grant is left to expire")
		}
	})
}

func TestAGrantThatNobodyHeardOfIsGivenBack(t *testing.T) {
	midGrant(t, func(t *testing.T, b *bench, l *Lease, stop context.CancelFunc) {
		stop()
		synctest.Wait()
		if !done(l) {
			t.Error("the keeping goes on")
		}
		pass(time.Second)
		b.all(func(n *modelNode) { *n = modelNode{} })
		pass(time.Minute)
		if left := b.lease("web-1"); left.live {
			t.Errorf("epoch %d lives on for a day", left.epoch)
		}
	})
	midGrant(t, func(t *testing.T, b *bench, l *Lease, _ context.CancelFunc) {
		pass(100 * time.Millisecond)
		b.all(func(n *modelNode) { n.delay, n.lag, n.lose = min(n.delay, closeGrace/4), min(n.lag, closeGrace/4), 0 })
		began := time.Now()
		_ = b.client.Close()
		if took := time.Since(began); took > closeGrace {
			t.Errorf("Close took %v", took)
		}
		pass(time.Minute)
		if left := b.lease("web-1"); left.live {
			t.Errorf("after Close epoch %d lives on for a day", left.epoch)
		}
	})
}

// A registration that never arrived must not cost the new holder of the id its lease.
func TestLeaveHarmsNobodyElse(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.silent = true })
		l := b.client.Start(t.Context(), Registration{ID: "web-1"})
		pass(time.Minute)
		b.with(func(c *cluster) {
			c.leases["web-1"] = &modelLease{id: "web-1", epoch: 999, live: true, deadline: c.now().Add(time.Hour)}
		})
		b.all(func(n *modelNode) { n.silent = false })
		if cert, err := l.Leave(t.Context()); cert != nil || err != nil {
			t.Errorf("%v, %v", cert, err)
		}
		pass(time.Minute)
		if other := b.lease("web-1"); !other.live || other.epoch != 999 {
			t.Errorf("the holder's lease: %+v", other)
		}
	})
}

func TestLeaveWithoutTimeIsDoneLater(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, func(r *Registration) { r.TTL = 24 * time.Hour })
		ctx, stop := context.WithCancel(t.Context())
		stop()
		if _, err := l.Leave(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		_ = b.client.Close()
		if b.lease("web-1").live {
			t.Error("it lives on for a day")
		}
	})
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, func(r *Registration) { r.TTL = 24 * time.Hour })
		b.all(func(n *modelNode) { n.noLeader = true })
		if _, err := l.Leave(t.Context()); !IsNoLeader(err) {
			t.Errorf("got %v", err)
		}
		pass(time.Minute)
		b.all(func(n *modelNode) { n.noLeader = false })
		pass(giveBackRetry.Max)
		if b.lease("web-1").live {
			t.Error("it lives on for a day")
		}
	})
}

func TestCloseEndsEveryKeeping(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var leases []*Lease
		for _, id := range []string{"a", "b", "c"} {
			leases = append(leases, b.register(t, func(r *Registration) {
				r.ID, r.OnState = id, func(Status) {}
			}))
		}
		if err := b.client.Close(); err != nil {
			t.Fatal(err)
		}
		for _, l := range leases {
			if !done(l) || !errors.Is(l.Err(), ErrClosed) {
				t.Errorf("%s: done %v, %v", l.ID(), done(l), l.Err())
			}
		}
		if _, err := b.client.Register(t.Context(), Registration{ID: "d"}); !errors.Is(err, ErrClosed) {
			t.Errorf("registered after Close: %v", err)
		}
		if _, err := NewGateway(b.client, GatewayConfig{}); !errors.Is(err, ErrClosed) {
			t.Errorf("a gateway after Close: %v", err)
		}
	})
}
