package clientsdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// dialGated returns a client that reaches the model as if over at most conns connections of its own.
func (b *bench) dialGated(t *testing.T, conns int, ends ...string) *Client {
	t.Helper()
	c := dialReal(t, Config{Endpoints: ends, MaxConns: conns, WrapTransport: func(http.RoundTripper) http.RoundTripper { return b.cluster }})
	c.transport.Endpoints.Position.Store(0)
	c.clock, c.transport.Clock = b.client.clock, b.client.clock
	return c
}

// atOnce starts n calls, and returns a function that waits for them and counts those that failed.
func atOnce(n int, call func(id string) error) (failures func() int) {
	var calls sync.WaitGroup
	var failed atomic.Int32
	for i := range n {
		calls.Go(func() {
			if call(fmt.Sprint("id-", i)) != nil {
				failed.Add(1)
			}
		})
	}
	synctest.Wait()
	return func() int {
		calls.Wait()
		return int(failed.Load())
	}
}

func grantOn(ctx context.Context, c *Client) func(string) error {
	return func(id string) error {
		_, err := c.Grant(ctx, id, wire.Registration{TTLMS: time.Hour.Milliseconds()}, GrantOptions{Key: id})
		return err
	}
}

// The burst takes far longer than a try may, but all that time the nodes serve.
func TestABacklogCausesNoFurtherTries(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lag = 200 * time.Millisecond })
		c := b.dialGated(t, 4, endpoints...)

		failures := atOnce(600, func(id string) error {
			l, err := c.Register(t.Context(), Registration{ID: id, TTL: 5 * time.Minute})
			if err == nil && l.remaining() < l.TTL()-time.Second {
				t.Errorf("%s begins with %v left: the time in the queue counted", id, l.remaining())
			}
			return err
		})
		if failed, tries := failures(), len(b.record(http.MethodPut)); failed > 0 || tries != 600 {
			t.Errorf("%d registrations failed, and 600 took %d tries", failed, tries)
		}
		if checks := len(b.record(http.MethodHead)); checks > 0 {
			t.Errorf("the client checked the nodes %d times", checks)
		}
	})
}

func TestRenewalsAndReleasesPassOtherCalls(t *testing.T) {
	const lag = 200 * time.Millisecond
	check := func(t *testing.T, c *Client) {
		own, err := c.Grant(t.Context(), "own", wire.Registration{}, GrantOptions{})
		if err != nil {
			t.Fatal(err)
		}
		failures := atOnce(500, grantOn(t.Context(), c))

		began := time.Now()
		_, renewErr := c.heartbeat(t.Context(), "own", wire.Heartbeat{Epoch: own.Epoch, Seq: 1})
		_, releaseErr := c.Release(t.Context(), "own", own.Epoch)
		if err := errors.Join(renewErr, releaseErr); err != nil || time.Since(began) > 2*lag {
			t.Errorf("a renewal and a release took %v: %v", time.Since(began), err)
		}
		if failed := failures(); failed > 0 {
			t.Errorf("%d calls failed", failed)
		}
	}

	for _, conns := range []int{2, 256} {
		bubble(t, func(t *testing.T, b *bench) {
			b.all(func(n *modelNode) { n.lag = lag })
			check(t, b.dialGated(t, conns, "http://n1"))
		})
	}
}

func TestAShortLeaseIsRenewedBeforeManyLongOnes(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		c := b.dialGated(t, 2, "http://n1")
		var long []*Lease
		for i := range 100 {
			long = append(long, c.startContender(t.Context(), lockRequest{name: "never batched", reg: &Registration{ID: fmt.Sprint("long-", i), TTL: time.Hour}}))
		}
		short := c.Start(t.Context(), Registration{ID: "short", TTL: 2 * time.Second})
		synctest.Wait()

		b.all(func(n *modelNode) { n.lag = 100 * time.Millisecond })
		for _, l := range long {
			l.renewNow()
		}
		for range 50 {
			if pass(100 * time.Millisecond); !short.Valid() {
				t.Fatal("the short lease has lapsed")
			}
		}
	})
}

func TestASessionKeepsCapacityForRenewals(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		own := b.register(t, nil)
		s.with(func() { s.deaf, s.frames = true, nil })

		ctx, cancel := context.WithCancel(t.Context())
		failures := atOnce(2*wire.MaxInFlight, grantOn(ctx, b.client))
		own.renewNow()
		synctest.Wait()

		s.with(func() {
			if at := slices.IndexFunc(s.frames, func(f frameHit) bool { return f.op == wire.OpHeartbeat }); at < 0 || at >= wire.MaxInFlight {
				t.Errorf("the renewal is frame %d of %d, and a node reads %d", at, len(s.frames), wire.MaxInFlight)
			}
		})
		cancel()
		failures()
	})
}

func TestTheWindowGrowsUpToMaxConns(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const lag = 100 * time.Millisecond
		b.all(func(n *modelNode) { n.lag = lag })
		c := b.dialGated(t, 32, "http://n1")
		firstAndMost := func() (first, most int) {
			b.forgetHits()
			began, sent := time.Now(), map[time.Duration]int{}
			atOnce(500, grantOn(t.Context(), c))()
			for _, h := range b.record(http.MethodPut) {
				sent[h.at.Sub(began)]++
				most = max(most, sent[h.at.Sub(began)])
			}
			return sent[0], most
		}

		for _, step := range []struct {
			idle  time.Duration
			first int
		}{{0, transport.FirstWindow}, {time.Second, 28}, {2 * idleTimeout, transport.FirstWindow}} {
			pass(step.idle)
			if first, most := firstAndMost(); first != step.first || most != 28 {
				t.Errorf("after %v, a burst began with %d requests and grew to %d, want %d and 28", step.idle, first, most, step.first)
			}
		}
	})
}

// Without a window, the burst would take 4 round trips.
func TestABurstSoonFillsALinkWithHighLatency(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const lag = 100 * time.Millisecond
		b.all(func(n *modelNode) { n.lag = lag })
		c, began := b.dialGated(t, 256, "http://n1"), time.Now()

		if failed := atOnce(1000, grantOn(t.Context(), c))(); failed > 0 || time.Since(began) > 7*lag {
			t.Errorf("%d calls failed, and the burst took %d round trips", failed, time.Since(began)/lag)
		}
	})
}

func TestAFloodOfRenewalsDoesNotStarveOtherCalls(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const lag = 200 * time.Millisecond
		b.all(func(n *modelNode) { n.lag = lag })
		c, began := b.dialGated(t, 8, "http://n1"), time.Now()
		failures := atOnce(1000, func(id string) error {
			_, err := c.heartbeat(t.Context(), id, wire.Heartbeat{Epoch: 1, Seq: 1})
			return err
		})

		if err := grantOn(t.Context(), c)("new"); err != nil || time.Since(began) > 2*lag {
			t.Errorf("a registration took %v: %v", time.Since(began), err)
		}
		failures()
	})
}

func TestOnlyAFewPollsConnectAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		polls := newTurnPolls()
		var first context.Context
		for range transport.FirstWindow {
			ctx, _ := polls.acquire(t.Context(), time.Minute)
			first = cmp.Or(first, ctx)
		}
		if _, release := polls.acquire(t.Context(), time.Minute); release != nil || len(polls.open) != transport.FirstWindow {
			t.Fatalf("%d polls connect at once", len(polls.open))
		}

		if httptrace.ContextClientTrace(first) != nil {
			t.Error("Config.WrapTransport sees a trace of the client")
		}
		c := dialReal(t, Config{Endpoints: []string{"localhost"}})
		c.transport.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			return near, far.Close()
		}
		_, _ = c.readCluster(first) // gets a connection, although no response
		if _, release := polls.acquire(t.Context(), time.Minute); release == nil {
			t.Error("a poll that has its connection holds up the next one")
		}
	})
}

func TestQueuedCallsLeaveAFrozenNode(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.node("n1", func(n *modelNode) { n.silent = true })
		c, began := b.dialGated(t, 8, endpoints...), time.Now()

		if failed := atOnce(200, grantOn(t.Context(), c))(); failed > 0 || time.Since(began) > slowAfter+checkLimit+time.Second {
			t.Errorf("%d calls failed, and the last one ended after %v", failed, time.Since(began))
		}
	})
}

func TestQueuedCallsTimeOutInAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.silent = true })
		c, began := b.dialGated(t, 8, "http://n1"), time.Now()

		if failed := atOnce(200, grantOn(t.Context(), c))(); failed != 200 || time.Since(began) > 3*transport.DefaultRequestTimeout+time.Second {
			t.Errorf("%d calls failed, and the last one ended after %v", failed, time.Since(began))
		}
	})
}

func TestCallsThatHangDoNotHoldUpTheOthers(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lag = 5 * time.Second })
		c := b.dialGated(t, 256, "http://n1")
		failures := atOnce(100, grantOn(t.Context(), c))

		pass(time.Second)
		if sent := len(b.record(http.MethodPut)); sent != 100 {
			t.Errorf("%d of 100 calls were sent", sent)
		}
		failures()
	})
}

func TestARegistrationThatGivesUpInTheQueueIsNeverSent(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.all(func(n *modelNode) { n.lag = 200 * time.Millisecond })
		c := b.dialGated(t, 2, "http://n1")
		failures := atOnce(20, grantOn(t.Context(), c))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Register(ctx, Registration{ID: "late"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the registration ended with %v", err)
		}

		failures()
		pass(time.Minute)
		if sent := len(b.record(http.MethodPut)); sent != 20 {
			t.Errorf("%d registrations were sent, want the 20 of the burst", sent)
		}
	})
}

func TestWaitersPollInTheOrderOfTheirEpochs(t *testing.T) {
	var lines lockLines
	fronts, leaves := map[uint64]<-chan struct{}{}, map[uint64]func(){}
	want := func(polling ...uint64) {
		t.Helper()
		for epoch, front := range fronts {
			if polls := isClosed(front); polls != slices.Contains(polling, epoch) {
				t.Errorf("epoch %d polls: %v; want only %v to poll", epoch, polls, polling)
			}
		}
	}
	leave := func(epochs ...uint64) {
		for _, epoch := range epochs {
			leaves[epoch]()
			delete(fronts, epoch)
		}
	}

	for _, epoch := range []uint64{2, 3, 6, 5, 4, 1} {
		fronts[epoch], leaves[epoch] = lines.join("job", epoch, 0)
	}
	want(1, 2, 3)
	leave(1, 2)
	want(3, 4)
	leave(5, 3)
	want(4, 6)

	if leave(4, 6); len(lines.byKey) > 0 {
		t.Errorf("the client keeps %v", lines.byKey)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
