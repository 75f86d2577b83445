package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestALeaseOutlivesTheContextOfItsRegistration(t *testing.T) {
	ways := map[string]func(context.Context, *Client, Registration) *Lease{
		"Register": func(ctx context.Context, c *Client, reg Registration) *Lease { return orPanic(c.Register(ctx, reg)) },
		"Start": func(ctx context.Context, c *Client, reg Registration) *Lease {
			l := c.Start(ctx, reg)
			_ = l.awaitValid(ctx, 0)
			return l
		},
	}
	for name, register := range ways {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				ctx, cancel := context.WithCancel(t.Context())
				l := register(ctx, b.client, Registration{ID: "web-1", TTL: testTTL, Health: context.Context.Err})
				first := l.Epoch()
				cancel()

				pass(10 * testTTL)
				if epoch, valid := l.Fence(); !valid || epoch != first {
					t.Fatalf("got epoch %d, valid %v and %v, want the valid epoch %d", epoch, valid, l.Err(), first)
				}

				b.suspend(2 * testTTL)
				pass(testTTL)
				if epoch, valid := l.Fence(); !valid || epoch <= first {
					t.Errorf("after an expiry: got epoch %d and valid %v, want a valid epoch above %d", epoch, valid, first)
				}
			})
		})
	}
}

// The context ends before the grant is made, before its response, with it, or after it. A slow
// grant is confirmed by a heartbeat before Register returns.
func TestAGrantIsKeptOrReleasedWhenItRacesWithTheContext(t *testing.T) {
	const ttl = time.Minute
	for _, way := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		for steps := range time.Duration(6) {
			for range 20 { // timers that are due together fire in any order
				bubble(t, func(t *testing.T, b *bench) {
					b.all(func(n *modelNode) { n.delay, n.lag = way, way })
					ctx, cancel := context.WithTimeout(t.Context(), steps*way)
					defer cancel()

					started := b.client.Start(ctx, Registration{ID: "started", TTL: ttl})
					_, err := b.client.Register(ctx, Registration{ID: "registered", TTL: ttl})
					pass(ttl / 2)

					for id, err := range map[string]error{"started": started.Err(), "registered": err} {
						if live := b.lease(id).live; live != (err == nil) {
							t.Fatalf("%s within %v: got %v and live %v, want either an error or a lease", id, steps*way, err, live)
						}
					}
					pass(2 * ttl)
					if n := b.countEnds(wire.CauseExpired); n > 0 {
						t.Fatalf("within %v: got %d expired leases, want none", steps*way, n)
					}
				})
			}
		}
	}
}

func TestRegisterReleasesAGrantThatItCouldNotConfirm(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lag = 2500 * time.Millisecond }) // over a third of the TTL
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()

		_, err := b.client.Register(ctx, Registration{ID: "web-1", TTL: 6 * time.Second})
		pass(time.Second)
		if live := b.lease("web-1").live; !errors.Is(err, context.DeadlineExceeded) || live {
			t.Errorf("got %v and live %v, want a timeout and no lease", err, live)
		}
	})
}

func TestTheDefaultLogHasWhatNobodyIsTold(t *testing.T) {
	end := func(b *bench, cause string) {
		b.with(func(c *cluster) { c.end(c.leases["web-1"], cause) })
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()

	cases := []struct {
		name string
		do   func(*testing.T, *bench)
		want string // in the only line; "" for none
	}{
		{"a normal life", func(t *testing.T, b *bench) {
			l := b.register(t, nil)
			pass(10 * testTTL)
			_, _ = l.Leave(ended)
		}, ""},
		{"closed before the grant", func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.delay = 100 * time.Millisecond })
			b.client.Start(t.Context(), Registration{})
			_ = b.client.Close()
		}, ""},
		{"expired", func(t *testing.T, b *bench) {
			b.register(t, nil)
			end(b, wire.CauseExpired)
		}, "rollcall: a lease was lost, so the client registers it again"},
		{"released by another", func(t *testing.T, b *bench) {
			b.register(t, nil)
			end(b, wire.CauseLeft)
		}, "lost for good"},
		{"told by OnLost", func(t *testing.T, b *bench) {
			b.register(t, func(r *Registration) { r.OnLost = func(*LostError) {} })
			end(b, wire.CauseExpired)
			pass(testTTL)
			end(b, wire.CauseEvicted)
		}, ""},
		{"told by OnState", func(t *testing.T, b *bench) {
			b.register(t, func(r *Registration) { r.OnState = func(Status) {} })
			end(b, wire.CauseExpired)
			pass(testTTL)
			end(b, wire.CauseEvicted)
		}, ""},
		{"Start gives up", func(_ *testing.T, b *bench) { b.client.Start(ended, Registration{}) }, "given up"},
		{"Start is refused", func(t *testing.T, b *bench) {
			b.register(t, nil)
			b.client.Start(t.Context(), Registration{ID: "web-1", Exclusive: true})
		}, "given up"},
		{"Register returns the refusal", func(t *testing.T, b *bench) {
			b.register(t, nil)
			_, _ = b.client.Register(t.Context(), Registration{ID: "web-1", Exclusive: true})
		}, ""},
		{"many leases in an outage", func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.down = true })
			for i := range 200 {
				b.client.Start(t.Context(), Registration{ID: fmt.Sprint("web-", i)})
			}
		}, "not registered yet"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				logged := captureDefaultLog(t) // after the client was made
				c.do(t, b)
				pass(testTTL)
				_ = b.client.Close()

				got := logged.String()
				if lines := strings.Count(got, "\n"); lines != min(len(c.want), 1) || !strings.Contains(got, c.want) {
					t.Errorf("got the log %q, want %q", got, c.want)
				}
			})
		})
	}
}
