package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// outage makes all nodes fail while during runs. As in a real cluster, the leases do not age
// meanwhile, and have three quarters of their TTL left afterwards.
func (b *bench) outage(fault modelNode, during func()) {
	b.all(func(n *modelNode) { *n = fault })
	during()

	b.with(func(c *cluster) {
		for _, l := range c.leases {
			l.deadline = c.now().Add(l.ttl * 3 / 4)
		}
		for _, n := range c.nodes {
			*n = modelNode{}
		}
	})
}

// countEnds returns how many leases have ended with that cause.
func (b *bench) countEnds(cause string) (n int) {
	b.with(func(c *cluster) {
		c.bury()
		for _, end := range c.ended {
			if end.Cause == cause {
				n++
			}
		}
	})
	return n
}

func leaveWithoutWaiting(l *Lease) {
	ctx, cancel := context.WithCancel(background())
	cancel()
	_, _ = l.Leave(ctx)
}

func TestReleasesOutlastAnOutage(t *testing.T) {
	const leases = 3 * releaseBatch
	for _, test := range []struct {
		name  string
		fault modelNode
		ttl   time.Duration
	}{
		{"refused", modelNode{down: true}, testTTL},
		{"no leader", modelNode{noLeader: true}, testTTL},
		{"silent", modelNode{silent: true}, testTTL},
		{"shortest TTL", modelNode{down: true}, 500 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				var held []*Lease
				for i := range leases {
					held = append(held, b.register(t, func(r *Registration) { r.ID, r.TTL = fmt.Sprint("web-", i), test.ttl }))
				}

				b.outage(test.fault, func() {
					for _, l := range held {
						leaveWithoutWaiting(l)
					}
					pass(10 * test.ttl)
					b.forgetHits()
					pass(10 * test.ttl)
				})
				if n := len(b.record(http.MethodDelete)); n > 250 {
					t.Errorf("%d requests in 10 TTLs", n)
				}

				pass(test.ttl)
				if n := b.countEnds(wire.CauseLeft); n != leases {
					t.Errorf("%d of %d leases have left", n, leases)
				}
			})
		})
	}
}

func TestReleasesAvoidANodeThatStaysFrozen(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		for frozen := range 3 {
			l := b.register(t, func(r *Registration) { r.ID = fmt.Sprint("web-", frozen) })
			b.outage(modelNode{down: true}, func() {
				leaveWithoutWaiting(l)
				pass(10 * testTTL)
			})
			b.with(func(c *cluster) { c.nodes[slices.Sorted(maps.Keys(c.nodes))[frozen]].silent = true })

			pass(testTTL)
			if n := b.countEnds(wire.CauseLeft); n != frozen+1 {
				t.Fatalf("with node %d frozen, the lease has not left", frozen)
			}
			b.all(func(n *modelNode) { n.silent = false })
		}
	})
}

// A Key stands for one epoch, so the release of the abandoned attempt would end its successor for good.
func TestAPendingReleaseSparesARegistrationWithTheSameKey(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		reg := Registration{ID: "web-1", TTL: testTTL}
		private.Set(&reg, holding.Options{Key: "stored"})
		var l *Lease
		b.outage(modelNode{silent: true}, func() {
			ctx, cancel := context.WithTimeout(t.Context(), testTTL)
			defer cancel()
			if _, err := b.client.Register(ctx, reg); err == nil {
				t.Fatal("registered in an outage")
			}

			pass(10 * testTTL)
			l = b.client.Start(t.Context(), reg)
			pass(10 * testTTL)
		})

		pass(10 * testTTL)
		if !l.Valid() {
			t.Errorf("the lease is not held: %v", l.Err())
		}
	})
}

func TestReleaseIsGivenUpAfterADay(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		b.all(func(n *modelNode) { n.down = true })
		leaveWithoutWaiting(l)

		for i, wait := range []time.Duration{maxReleaseAge - time.Minute, time.Hour} {
			pass(wait)
			b.forgetHits()
			pass(10 * time.Second)
			if got, want := len(b.record(http.MethodDelete)) > 0, i == 0; got != want {
				t.Errorf("still trying: %t, want %t", got, want)
			}
		}
	})
}

func TestCloseSendsThePendingReleases(t *testing.T) {
	const leases = 3 * releaseBatch
	for _, back := range []bool{true, false} {
		bubble(t, func(t *testing.T, b *bench) {
			var held []*Lease
			for i := range leases {
				held = append(held, b.register(t, func(r *Registration) { r.ID = fmt.Sprint("web-", i) }))
			}
			b.outage(modelNode{down: true}, func() {
				for _, l := range held {
					leaveWithoutWaiting(l)
				}
				pass(time.Minute)
			})
			b.all(func(n *modelNode) { n.silent = !back })

			began := time.Now()
			_ = b.client.Close()
			if took, left := time.Since(began), b.countEnds(wire.CauseLeft); took > closeGrace || back && left != leases {
				t.Errorf("the cluster is back: %t; Close took %v, and %d leases have left", back, took, left)
			}
		})
	}
}

func TestUnansweredRegistrationsCrowdOutNoRelease(t *testing.T) {
	var q releaseQueue
	grant := unreleased{request: new(grantRequest)}
	for range maxPendingGrants {
		q.add(grant)
	}
	if added, _ := q.add(grant); added {
		t.Error("the queue has no limit")
	}

	q.add(unreleased{epoch: 7})
	if batch, _ := q.take(1); batch[0].epoch != 7 {
		t.Errorf("%+v comes first", batch[0])
	}
}

func TestTryAcquireGivesUpAfterHalfOfTheMinimumHold(t *testing.T) {
	for _, fault := range []modelNode{{down: true}, {silent: true}, {noLeader: true}} {
		bubble(t, func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { *n = fault })
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()

			began := time.Now()
			_, err := b.client.TryAcquire(ctx, "report", LockMinHold(30*time.Second))
			if took := time.Since(began).Truncate(time.Second); !errors.Is(err, context.DeadlineExceeded) || took != 15*time.Second {
				t.Errorf("%+v: after %v: %v", fault, took, err)
			}
		})
	}
}
