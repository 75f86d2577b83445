package transport

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// burst starts n writes at once, and returns a function that waits for them.
func burst(t *testing.T, c *Client, n int) (wait func()) {
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() { _, _ = c.Send(t.Context(), Call{Method: http.MethodPut, Path: wire.PathLeases}, nil) })
	}
	synctest.Wait()
	return calls.Wait
}

func gateOf(c *Client) *gate { return c.nodes[0].gate }

func TestHandshakesThatHangOpenNoFurtherConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent atomic.Int32
		c := newTestClient(t, 1, func(http.ResponseWriter, *http.Request) {
			sent.Add(1)
			time.Sleep(5 * time.Second)
		})
		gateOf(c).handshakes.Add(1)
		defer burst(t, c, 100)()

		if time.Sleep(time.Second); sent.Load() != FirstWindow {
			t.Errorf("%d calls were sent, want %d", sent.Load(), FirstWindow)
		}
	})
}

func TestTheWindowGrowsSlowlyAtABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cpu := make(Semaphore, 1)
		c := newTestClient(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			cpu.Acquire(r.Context())
			defer cpu.Release()
			time.Sleep(time.Millisecond)
		})

		burst(t, c, 320)()
		if window := gateOf(c).lanes[ForCall].window; window > 40 {
			t.Errorf("the window grew to %d", window)
		}
	})
}

func TestCallsThatTimeOutLeaveTheGateEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestClient(t, 1, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })

		burst(t, c, 1000)()
		if g := gateOf(c); g.load != 0 || g.lanes[ForCall].queue.Len() != 0 {
			t.Errorf("the gate keeps a load of %d, and %d queued calls", g.load, g.lanes[ForCall].queue.Len())
		}
	})
}

func TestASkippedCallCountsAsNotSentWhenItsNodeFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestClient(t, 1, nil)
		g := newGate(2, 1) // one slot for calls
		ahead, err := c.nodes[0].admit(t.Context(), g, &Call{}, 1)
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		supervised, fallSilent := context.WithCancelCause(ctx)
		time.AfterFunc(900*time.Millisecond, func() { ahead.release(nil) })
		time.AfterFunc(950*time.Millisecond, func() { fallSilent(errNodeSilent) })

		k := Call{place: new(Place)}
		_, err = c.nodes[0].admit(supervised, g, &k, 1)
		if !k.place.skipped.Load() || !isSilence(err) || !errors.As(err, new(notSentError)) || !errors.Is(err, errNodeSilent) {
			t.Errorf("skipped: %t; error: %#v", k.place.skipped.Load(), err)
		}
	})
}

func TestALateTimerGivesTheResponseMoreTimeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hedge{place: new(Place), patience: time.Second, began: time.Now(), due: time.Now().Add(time.Second), timer: time.NewTimer(time.Hour)}

		time.Sleep(3 * time.Second) // the process did not run
		if h.expire() || time.Until(h.due) != time.Second/4 {
			t.Errorf("after a pause, the response has %v left, want a quarter of its time", time.Until(h.due))
		}
		time.Sleep(3 * time.Second)
		if !h.expire() || h.expire() {
			t.Error("after another pause, the time must be over, once")
		}
	})
}

// slowDisk is a node that commits writes in groups. A write that arrives during a sync waits for the next one.
func slowDisk(sync time.Duration) fakeNode {
	start := time.Now()
	return func(_ http.ResponseWriter, r *http.Request) {
		if time.Sleep(time.Millisecond); r.Method != http.MethodGet {
			time.Sleep(2*sync - time.Since(start)%sync)
		}
	}
}

func TestASlowDiskDelaysNeitherABurstNorReads(t *testing.T) {
	// A write takes up to two syncs. After a read has ruled out the distance, the burst takes no more.
	for hasRead, syncs := range map[bool]time.Duration{true: 2, false: 6} {
		synctest.Test(t, func(t *testing.T) {
			const sync = 50 * time.Millisecond
			c := newTestClient(t, 1, slowDisk(sync))
			timed := func(method string) time.Duration {
				began := time.Now()
				if _, err := c.Send(t.Context(), Call{Method: method, Path: wire.PathLeases}, nil); err != nil {
					t.Fatal(err)
				}
				return time.Since(began)
			}
			if hasRead {
				timed(http.MethodGet)
			}
			time.Sleep(sync - 3*time.Millisecond)
			timed(http.MethodPut) // arrives just before a sync, so it is as fast as a write can be

			began, wait := time.Now(), burst(t, c, 200)
			time.Sleep(sync / 2)
			if hasRead && timed(http.MethodGet) > time.Millisecond {
				t.Error("a read has waited")
			}
			if wait(); time.Since(began) > syncs*sync {
				t.Errorf("the burst took %v, want at most %d syncs", time.Since(began), syncs)
			}
		})
	}
}

func TestAHandshakeDoesNotCountAsASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent atomic.Int32
		c := newTestClient(t, 1, func(http.ResponseWriter, *http.Request) {
			if sent.Add(1) == 1 {
				time.Sleep(35 * time.Millisecond) // opens the connection
			}
			time.Sleep(15 * time.Millisecond)
		})
		burst(t, c, 1)()
		if _, err := c.Send(t.Context(), Call{Method: http.MethodGet, Path: wire.PathLeases}, nil); err != nil {
			t.Fatal(err)
		}

		defer burst(t, c, 200)()
		if inFlight := sent.Load() - 2; inFlight != FirstWindow {
			t.Errorf("the burst began with %d requests, want %d", inFlight, FirstWindow)
		}
	})
}

func TestAFloodOfReadsLeavesConnectionsToWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lag = 100 * time.Millisecond
		c := newTestClient(t, 1, func(http.ResponseWriter, *http.Request) { time.Sleep(lag) })
		var reads sync.WaitGroup
		defer reads.Wait()
		for range 2000 {
			reads.Go(func() { _, _ = c.Send(t.Context(), Call{Method: http.MethodGet, Path: wire.PathCluster}, nil) })
		}
		time.Sleep(3 * lag)

		began := time.Now()
		if burst(t, c, FirstWindow)(); time.Since(began) > lag {
			t.Errorf("the writes took %v", time.Since(began))
		}
	})
}
