package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

// registerMany registers n leases at once, which all renew at n1. change may be nil.
func (b *bench) registerMany(t *testing.T, n int, change func(i int, r *Registration)) []*Lease {
	t.Helper()
	leases := make([]*Lease, n)
	for i := range leases {
		leases[i] = b.register(t, func(r *Registration) {
			if r.ID = fmt.Sprint("l", i); change != nil {
				change(i, r)
			}
		})
		leases[i].keeper.Endpoints.Position.Store(0)
	}
	return leases
}

// renewals counts the batches and the single heartbeats that nodes have received. s may be nil.
func (b *bench) renewals(s *sessions) (batches, singles int) {
	for _, h := range b.record(http.MethodPost) {
		if h.path == wire.PathHeartbeats {
			batches++
		} else if strings.HasSuffix(h.path, "/heartbeat") {
			singles++
		}
	}
	if s != nil {
		batches, singles = batches+len(s.heard(wire.OpHeartbeats)), singles+len(s.heard(wire.OpHeartbeat))
	}
	return batches, singles
}

// wantValid lets d pass, and fails as soon as a lease is not valid, or claims more time than the cluster gives it.
func (b *bench) wantValid(t *testing.T, leases []*Lease, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		pass(testTTL / 24)
		for _, l := range leases {
			var left time.Duration
			b.with(func(c *cluster) { left = c.leases[l.ID()].deadline.Sub(c.now()) })
			if !l.Valid() || l.remaining() > left {
				t.Fatalf("%s has %v left, and %v in the cluster: %+v", l.ID(), l.remaining(), left, l.currentStatus())
			}
		}
	}
}

func TestFewLeasesAreRenewedOneByOne(t *testing.T) {
	overBoth(t, func(t *testing.T, b *bench, s *sessions) {
		b.wantValid(t, b.registerMany(t, minBatch-1, nil), 2*testTTL)
		if batches, _ := b.renewals(s); batches > 0 {
			t.Errorf("%d batches were sent", batches)
		}
	})
}

func TestLeasesThatAreDueTogetherShareARequest(t *testing.T) {
	overBoth(t, func(t *testing.T, b *bench, s *sessions) {
		leases := b.registerMany(t, 50, nil)
		b.wantValid(t, leases, 2*testTTL)
		if batches, singles := b.renewals(s); batches != 6 || singles > 0 || s != nil && b.overHTTP() > 0 {
			t.Errorf("%d batches and %d single heartbeats were sent", batches, singles)
		}

		for _, l := range leases {
			if q, seq := l.meter.quality(), b.lease(l.ID()).seq; q.Samples != 7 || seq != 6 || l.pendingMail() != 1 {
				t.Fatalf("%s has seq %d, %d pending messages and %+v", l.ID(), seq, l.pendingMail(), q)
			}
		}
	})
}

func TestABatchIsLimited(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.registerMany(t, maxBatch+minBatch, nil)
		pass(testTTL / 2)
		if batches, singles := b.renewals(nil); batches != 2 || singles > 0 {
			t.Errorf("%d batches and %d single heartbeats were sent", batches, singles)
		}
	})
}

func TestOnlyScheduledBatchesLetTheNodeWait(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		pass(testTTL / 2)
		b.all(func(n *modelNode) { n.noLeader = true })
		pass(testTTL / 2)
		b.all(func(n *modelNode) { n.noLeader = false })
		b.wantValid(t, leases, testTTL/4)

		posts := b.record(http.MethodPost)
		for i, h := range posts[:6] {
			if h.background != (i < 2) {
				t.Errorf("request %d lets the node wait: %v", i, h.background)
			}
		}
	})
}

func TestAnEndedLeaseDoesNotAffectItsBatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var lost journal[*LostError]
		leases := b.registerMany(t, 20, func(_ int, r *Registration) { r.OnLost = lost.add })
		b.with(func(c *cluster) {
			c.end(c.leases["l0"], wire.CauseEvicted)
			c.leases["l1"].seq = 1  // the next heartbeat is a duplicate
			c.leases["l2"].seq = 40 // and this one is stale
		})

		b.wantValid(t, leases[1:], 2*testTTL)
		if got := lost.all(); len(got) != 1 || got[0].ID != "l0" || got[0].cause != wire.CauseEvicted {
			t.Errorf("lost: %v", got)
		}
		for _, h := range b.record(http.MethodPost) {
			if h.path != wire.PathHeartbeats && h.path != call.LeasePath("l0")+"/heartbeat" && h.path != call.LeasePath("l2")+"/heartbeat" {
				t.Errorf("only the refused leases need single heartbeats, not %s", h.path)
			}
		}
	})
}

func TestHealthChecksDoNotHoldUpABatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var checks atomic.Int32
		var broken atomic.Bool
		leases := b.registerMany(t, 20, func(i int, r *Registration) {
			if i > 2 {
				return
			}
			r.Health = func(ctx context.Context) error {
				switch {
				case i == 0 && broken.Load():
					return errors.New("broken")
				case i == 1 && broken.Load():
					<-ctx.Done()
					return ctx.Err()
				case i == 2:
					checks.Add(1)
				}
				return nil
			}
		})

		broken.Store(true)
		b.wantValid(t, leases[2:], 2*testTTL)
		if b.lease("l0").seq+b.lease("l1").seq > 0 {
			t.Error("an unhealthy lease was renewed")
		}
		if batches, singles := b.renewals(nil); int(checks.Load()) != 1+singles || batches == 0 {
			t.Errorf("%d checks for the grant, %d batches and %d single heartbeats", checks.Load(), batches, singles)
		}
	})
}

func TestBatchesSurviveTwoFailedNodes(t *testing.T) {
	for name, fail := range map[string]func(*modelNode){
		"silent":         func(n *modelNode) { n.silent = true },
		"down":           func(n *modelNode) { n.down = true },
		"no leader":      func(n *modelNode) { n.noLeader = true },
		"overloaded":     func(n *modelNode) { n.script = slices.Repeat([]answer{problem(503, wire.CodeOverloaded)}, 100) },
		"lost responses": func(n *modelNode) { n.lose = 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				leases := b.registerMany(t, 20, nil)
				pass(testTTL / 2)

				b.node("n1", fail)
				b.node("n2", fail)
				b.wantValid(t, leases, 2*testTTL)
				if _, singles := b.renewals(nil); singles > 0 || failedTries(leases) == 0 {
					t.Errorf("%d single heartbeats were sent, and %d tries failed", singles, failedTries(leases))
				}
			})
		})
	}
}

// failedTries returns the sum of the failures in the statistics of the leases.
func failedTries(leases []*Lease) (n int) {
	for _, l := range leases {
		n += l.meter.quality().Failures
	}
	return n
}

func TestOnlyASilentNodeCountsAgainstAllLeasesOfABatch(t *testing.T) {
	for want, fail := range map[int]func(*modelNode){
		1:  func(n *modelNode) { n.down = true },
		20: func(n *modelNode) { n.silent = true },
	} {
		bubble(t, func(t *testing.T, b *bench) {
			leases := b.registerMany(t, 20, nil)
			pass(testTTL / 2)

			b.node("n1", fail)
			b.wantValid(t, leases, testTTL)
			if n := failedTries(leases); n != want {
				t.Errorf("the leases have %d failures, want %d", n, want)
			}
		})
	}
}

func TestTheClientsQualityRecoversAsFastWithBatches(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 50, nil)
		pass(testTTL / 2)

		b.all(func(n *modelNode) { n.noLeader = true })
		for leases[0].currentStatus().State != Reconnecting {
			pass(testTTL / 100)
		}
		b.all(func(n *modelNode) { n.noLeader = false })

		b.wantValid(t, leases, testTTL)
		if q := b.client.meter.quality(); q.Level != Good || q.Failures > 0 {
			t.Errorf("after 100 renewals the client has %+v", q)
		}
	})
}

func TestLateResponsesToBatchesCount(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client.config.RequestTimeout = testTTL
		leases := b.registerMany(t, 20, nil)
		pass(testTTL / 2)

		b.all(func(n *modelNode) { n.lag = testTTL * 6 / 10 })
		pass(2 * testTTL)
		if age := b.client.clock.Since(leases[0].currentHold().base); age > 3*testTTL/2 {
			t.Errorf("the last renewal that counts was sent %v ago", age)
		}
	})
}

func TestAResponseAfterTheLastTryOfABatchConnectsItsLeases(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		pass(testTTL / 2)

		filter, release := &batchFilter{cluster: b.cluster}, make(chan struct{})
		filter.respond = func(req *http.Request) (*http.Response, error) {
			if filter.batches.Load() > 1 {
				return problem(503, wire.CodeNoLeader).response(req, "n1"), nil
			}
			defer func() { <-release }()
			return b.cluster.RoundTrip(req)
		}
		b.route.RoundTripper = filter
		for leases[0].currentStatus().State != Reconnecting {
			pass(testTTL / 1000)
		}

		close(release)
		pass(testTTL / 1000)
		for _, l := range leases {
			if s := l.currentStatus(); s.State != Connected || filter.batches.Load() != heartbeatTries {
				t.Fatalf("%s has %+v after %d tries", l.ID(), s, filter.batches.Load())
			}
		}
	})
}

func TestARetryOfABatchLeavesOutALeaseThatHasEnded(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		pass(testTTL / 2)

		b.all(func(n *modelNode) { n.silent = true })
		pass(testTTL / 5)
		leases[0].cancel(context.Canceled)
		b.all(func(n *modelNode) { n.silent = false })
		b.wantValid(t, leases[1:], testTTL/3)

		if ended, kept := b.lease("l0").seq, b.lease("l1").seq; ended != 1 || kept < 2 {
			t.Errorf("the lease that has ended was renewed %d times, and another one %d times", ended, kept)
		}
	})
}

func TestBatchesAreRenewedEarlyBesideMessages(t *testing.T) {
	overBoth(t, func(t *testing.T, b *bench, s *sessions) {
		b.registerMany(t, 20, nil)
		pass(testTTL/2 + testTTL/30)
		if _, err := b.client.Send(t.Context(), "other", Message{Body: 1}); err != nil {
			t.Fatal(err)
		}

		pass(time.Millisecond)
		if batches, singles := b.renewals(s); singles > 0 || (batches == 2) != (s != nil) {
			t.Errorf("%d batches and %d single heartbeats were sent", batches, singles)
		}
	})
}

// batchFilter is a proxy that mistreats batches.
type batchFilter struct {
	*cluster
	respond func(*http.Request) (*http.Response, error)
	batches atomic.Int32
}

func (f *batchFilter) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path != wire.PathHeartbeats {
		return f.cluster.RoundTrip(req)
	}
	f.batches.Add(1)
	return f.respond(req)
}

func TestLeasesAreRenewedSinglyAfterAFailedBatch(t *testing.T) {
	with := func(a answer) func(*http.Request) (*http.Response, error) {
		return func(req *http.Request) (*http.Response, error) { return a.response(req, "n1"), nil }
	}
	for name, c := range map[string]struct {
		respond func(*http.Request) (*http.Response, error)
		batches int32 // at most; growing pauses leave four of 24 rounds, in which one or two batches are tried twice
	}{
		"forbidden":    {respond: with(problem(403, wire.CodeForbidden)), batches: 1},
		"rate limit":   {respond: with(problem(429, wire.CodeRateLimited)), batches: 1},
		"no route":     {respond: with(answer{404, "not found"}), batches: 1},
		"bad gateway":  {respond: with(answer{502, "bad gateway"}), batches: 16},
		"overloaded":   {respond: with(problem(503, wire.CodeOverloaded)), batches: 16},
		"empty object": {respond: with(answer{200, struct{}{}}), batches: 16},
		"no response":  {respond: neverRespond, batches: 16},
	} {
		for _, worked := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", batches have worked: ", worked), func(t *testing.T) {
				bubble(t, func(t *testing.T, b *bench) {
					var lines syncBuffer
					b.logTo(slog.New(slog.NewTextHandler(&lines, nil)))
					leases := b.registerMany(t, 40, nil)
					if worked {
						pass(testTTL / 2)
					}

					filter := &batchFilter{cluster: b.cluster, respond: c.respond}
					b.route.RoundTripper = filter
					b.wantValid(t, leases, 8*testTTL)
					if n := filter.batches.Load(); n == 0 || n > c.batches || lines.String() != "" || leases[0].meter.quality().Failures > 0 {
						t.Errorf("%d batches were tried; %+v; log %q", n, leases[0].meter.quality(), lines.String())
					}
				})
			})
		}
	}
}

func TestTheLeasesOfARefusedBatchKeepTheirOwnTimes(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.registerMany(t, 40, nil)
		b.forgetHits()
		b.node("n1", func(n *modelNode) { n.script = []answer{problem(429, wire.CodeRateLimited)} })
		pass(testTTL / 2)

		posts := b.record(http.MethodPost)
		if spread := posts[len(posts)-1].at.Sub(posts[0].at); len(posts) != 41 || spread < testTTL/60 {
			t.Errorf("%d requests were sent within %v", len(posts), spread)
		}
	})
}

// registerSpread registers n leases for each node, and returns when they are renewed in batches.
func (b *bench) registerSpread(t *testing.T, n int) []*Lease {
	t.Helper()
	leases := b.registerMany(t, n*len(endpoints), nil)
	for i, l := range leases {
		l.keeper.Endpoints.Position.Store(uint64(i))
	}
	pass(testTTL / 2)
	return leases
}

func TestEachNodeGetsTheHeartbeatsOfItsOwnLeases(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.wantValid(t, b.registerSpread(t, 20), testTTL)

		posts := b.record(http.MethodPost)
		for _, h := range posts {
			if h.path != wire.PathHeartbeats || len(h.body) != 20*beatSize {
				t.Fatalf("%s got %d bytes at %s", h.node, len(h.body), h.path)
			}
		}
		if a, b, c := posts[0].node, posts[1].node, posts[2].node; a == b || b == c || a == c {
			t.Errorf("the batches of one round went to %s, %s and %s", a, b, c)
		}
	})
}

func TestABatchFitsIntoTheBurstOfARateLimit(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const rate = 60 // per second, over the 10 s in which the leases are due
		b.registerMany(t, 10*rate, func(_ int, r *Registration) { r.TTL = 5 * time.Minute })
		pass(2 * time.Minute)

		if batches, _ := b.renewals(nil); batches == 0 {
			t.Error("no batch was sent")
		}
		for _, h := range b.record(http.MethodPost) {
			if h.path == wire.PathHeartbeats && len(h.body) > 2*rate*beatSize {
				t.Fatalf("a batch has %d heartbeats", len(h.body)/beatSize)
			}
		}
	})
}

func TestBatchedLeasesLeaveANodeThatIsSilent(t *testing.T) {
	for _, node := range []string{"n1", "n2", "n3"} {
		bubble(t, func(t *testing.T, b *bench) {
			leases := b.registerSpread(t, 20)
			b.node(node, func(n *modelNode) { n.silent = true })
			b.wantValid(t, leases, testTTL/2)

			began := time.Now()
			for _, l := range leases {
				if _, err := l.Leave(t.Context()); err != nil || time.Since(began) > 0 {
					t.Fatalf("without %s, %s has left after %v: %v", node, l.ID(), time.Since(began), err)
				}
			}
		})
	}
}

func TestTheLeasesOfABatchFailOverTogether(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		pass(testTTL / 2)
		b.node("n1", func(n *modelNode) { n.lose = 1000 }) // it still passes its checks

		b.wantValid(t, leases, 3*testTTL)
		if n := failedTries(leases); n != 1 {
			t.Errorf("%d tries have failed", n)
		}
	})
}

func TestAShortLeaseDoesNotHurryLongOnes(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		long := b.registerMany(t, 20, func(_ int, r *Registration) { r.TTL = time.Minute })
		short := b.registerMany(t, 1, func(_ int, r *Registration) { r.ID, r.TTL = "short", time.Second })
		due := []*keeper{short[0].keeper}
		for _, l := range long {
			due = append(due, l.keeper)
		}
		b.client.renewer.renewWithin(0, due...)
		pass(time.Second)

		b.all(func(n *modelNode) { n.lag = 600 * time.Millisecond })
		b.client.renewer.renewWithin(0, due...)
		pass(5 * time.Second)

		for _, l := range long {
			if q := l.meter.quality(); q.Failures > 0 || q.Samples != 3 {
				t.Fatalf("%s has %+v", l.ID(), q)
			}
		}
	})
}

func TestHealthChecksDoNotBeginTogether(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const leases = 600
		var unwell sync.Map
		connection := make(chan struct{}, 1)
		b.registerMany(t, leases, func(i int, r *Registration) {
			pass(testTTL / 3 / leases)
			r.Health = func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond) // as in HTTPProbe
				defer cancel()

				connection <- struct{}{}
				time.Sleep(2 * time.Millisecond)
				<-connection
				return ctx.Err()
			}
			r.OnState = func(s Status) {
				if errors.Is(s.Err, context.DeadlineExceeded) {
					unwell.Store(i, s.Err)
				}
			}
		})
		pass(testTTL)

		for i, err := range unwell.Range {
			t.Fatalf("lease %d: %v", i, err)
		}
	})
}

func TestAStaleSeqDoesNotHoldUpItsBatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		b.with(func(c *cluster) { c.leases["l0"].seq = 40 })
		b.wantValid(t, leases, testTTL/2)

		if batches, _ := b.renewals(nil); batches != 1 || leases[1].meter.quality().Samples != 2 || b.lease("l0").seq != 41 {
			t.Errorf("%d batches were sent; the lease has seq %d, and its neighbor %+v", batches, b.lease("l0").seq, leases[1].meter.quality())
		}
	})
}

func TestABatchKeepsThePatienceOfASlowLinkWhenALeaseEnds(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const lag = testTTL / 5 // above pace.tryTimeout
		leases := b.registerMany(t, 20, func(i int, r *Registration) {
			if i == 0 {
				r.TTL -= time.Millisecond // its timing applies to the batch
			}
		})
		pass(testTTL / 2)
		for _, l := range leases {
			l.keeper.trips.add(lag)
			l.keeper.trips.add(lag)
		}

		b.all(func(n *modelNode) { n.lag = lag })
		b.node("n1", func(n *modelNode) { n.lag, n.script = testTTL/12, []answer{problem(503, wire.CodeOverloaded)} })
		pass(testTTL / 6)
		leases[0].markEnded(nil)
		leases[0].cancel(ErrLeft)
		pass(testTTL / 3)
		if q := leases[1].meter.quality(); q.Failures > 0 || q.P95 != lag {
			t.Errorf("the second try should have succeeded in time: %+v", q)
		}
	})
}

func TestLeaveDoesNotWaitForABatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		b.all(func(n *modelNode) { n.lag = testTTL / 8 })
		pass(testTTL / 3)
		b.all(func(n *modelNode) { n.lag = 0 })

		began := time.Now()
		if _, err := leases[0].Leave(t.Context()); err != nil || time.Since(began) > 0 {
			t.Errorf("Leave took %v: %v", time.Since(began), err)
		}
		if b.wantValid(t, leases[1:], testTTL); leases[0].Valid() {
			t.Error("the response to the batch made the released lease valid")
		}
	})
}

func TestALockIsNeverPartOfABatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		contender := b.client.startContender(t.Context(), lockRequest{name: "job", key: "job", reg: &Registration{ID: "contender", TTL: testTTL}})
		b.registerMany(t, 20, nil)
		pass(testTTL / 2)
		if batches, singles := b.renewals(nil); batches != 1 || singles != 1 || b.lease(contender.ID()).seq != 1 {
			t.Errorf("%d batches and %d single heartbeats were sent", batches, singles)
		}
	})
}

func TestManyLeasesAreRenewedAfterASleep(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		leases := b.registerMany(t, 20, nil)
		b.suspend(testTTL * 9 / 10)
		b.wantValid(t, leases, testTTL)
	})
}
