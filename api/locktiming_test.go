package api_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// These tests run the SDK against the API and the registry in virtual time, with a TTL of 10 s.

// keepTime ticks the node and its cluster time until the test ends.
func (n *node) keepTime(t *testing.T) {
	go func() {
		for ticker := time.NewTicker(expiry.TickEvery); t.Context().Err() == nil; {
			select {
			case <-ticker.C:
			case <-t.Context().Done():
			}
			n.advance(expiry.TickEvery)
			n.Mu.Lock()
			n.ApplyLocked(registry.Entry{Advance: uint32(expiry.TickEvery.Milliseconds())})
			n.Mu.Unlock()
		}
	}()
}

// lossyLink is a client's network. It can swallow all requests or only heartbeats, or refuse all.
// The nodes "frozen" and "dead" always do that.
type lossyLink struct {
	http.RoundTripper
	cut, cutBeats, refuses atomic.Bool
}

func (l *lossyLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.refuses.Load() || r.URL.Hostname() == "dead" {
		return nil, errors.New("connection refused")
	}
	if l.cut.Load() || r.URL.Hostname() == "frozen" || l.cutBeats.Load() && r.Method == http.MethodPost {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return l.RoundTripper.RoundTrip(r)
}

func (c *client) lossySDK(others ...string) (*clientsdk.Client, *lossyLink) {
	link := &lossyLink{RoundTripper: c.http.Transport}
	sdk, err := clientsdk.New(clientsdk.Config{Endpoints: append(others, c.base), Transport: link, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { sdk.Close() })
	return sdk, link
}

// acquireLater returns when the client is in the queue.
func acquireLater(t *testing.T, sdk *clientsdk.Client) <-chan *clientsdk.Lock {
	acquired := make(chan *clientsdk.Lock, 1)
	go func() {
		lock, err := sdk.Acquire(t.Context(), "job")
		if err != nil {
			t.Error(err)
		}
		acquired <- lock
	}()
	synctest.Wait()
	return acquired
}

func TestCutOffHolderStopsAMarginBeforeTheNextStarts(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n, c := newLockServer(t)
			n.keepTime(t)
			first, link := c.lossySDK()
			second, _ := c.lossySDK()
			began := time.Now()
			holder := <-acquireLater(t, first)
			next := acquireLater(t, second)
			link.cut.Store(true)
			if evicted {
				n.do(&registry.Evict{NS: "default", ID: holder.ID()})
			}
			<-holder.Context().Done()
			if stopped := time.Since(began); stopped != 7500*time.Millisecond || !errors.Is(context.Cause(holder.Context()), clientsdk.ErrLockLost) {
				t.Errorf("stopped after %v: %v", stopped, context.Cause(holder.Context()))
			}
			successor := <-next
			if started := time.Since(began); started < 10*time.Second || started > 10250*time.Millisecond || successor.Epoch() <= holder.Epoch() {
				t.Errorf("evicted %v: the next holder started after %v", evicted, started)
			}
			link.cut.Store(false)
			time.Sleep(time.Minute)
			if lock, _ := first.LockState(t.Context(), "job"); lock.Waiting > 0 || holder.Context().Err() == nil || private.Of(holder).Remaining() > 0 {
				t.Errorf("the former holder came back: %+v", lock)
			}
		})
	}
}

func TestHolderSurvivesAnOutageThatEndsJustBeforeItsMargin(t *testing.T) {
	for _, margin := range []time.Duration{2500 * time.Millisecond, 5 * time.Second} {
		for i := range 10 {
			synctest.Test(t, func(t *testing.T) {
				n, c := newLockServer(t)
				n.keepTime(t)
				sdk, link := c.lossySDK()
				holder, err := sdk.Acquire(t.Context(), "job", clientsdk.LockStopMargin(margin))
				if err != nil {
					t.Fatal(err)
				}
				outage, spare := &link.refuses, 150*time.Millisecond
				if i%2 == 1 {
					outage, spare = &link.cut, 400*time.Millisecond // eight requests at most may hang at once
				}
				outage.Store(true)
				time.Sleep(10*time.Second - margin - spare)
				outage.Store(false)
				if time.Sleep(5 * time.Second); holder.Context().Err() != nil {
					t.Errorf("margin %v, run %d: %v", margin, i, context.Cause(holder.Context()))
				}
			})
		}
	}
}

func TestLockIsReleasedAtTheNodeThatGrantedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := newLockServer(t)
		for range 20 { // each client begins at a random node
			sdk, _ := c.lossySDK("http://frozen:7700")
			holder, began := <-acquireLater(t, sdk), time.Now()
			if err := holder.Release(t.Context()); err != nil || time.Since(began) > 0 {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
		}
	})
}

func TestLockReportsTheLostQuorumAndNotTheLostNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		n.fail = api.ErrNoLeader
		for range 10 {
			sdk, _ := c.lossySDK("http://dead:1", "http://dead:2")
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			if _, err := sdk.TryAcquire(ctx, "job"); !clientsdk.IsNoLeader(err) {
				t.Error(err)
			}
			cancel()
		}
	})
}

func TestEvictedHolderKeepsItsTimeToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		n.keepTime(t)
		sdk, _ := c.lossySDK()
		holder := <-acquireLater(t, sdk)
		n.do(&registry.Evict{NS: "default", ID: holder.ID()})
		<-holder.Context().Done()
		if cause := context.Cause(holder.Context()); !errors.Is(cause, clientsdk.ErrEvicted) || private.Of(holder).Remaining() < 6*time.Second {
			t.Errorf("%v, with %v left", cause, private.Of(holder).Remaining())
		}
	})
}

func TestHolderThatIsStillStoppingKeepsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		n.keepTime(t)
		sdk, _ := c.lossySDK()
		ctx, cancel := context.WithCancel(t.Context())
		var next <-chan *clientsdk.Lock
		err := sdk.Lead(ctx, "job", func(ctx context.Context, _ uint64) error {
			next = acquireLater(t, sdk)
			cancel()
			<-ctx.Done()
			if time.Sleep(time.Minute); len(next) > 0 {
				t.Error("the next holder started")
			}
			return nil
		})
		if synctest.Wait(); err != nil || len(next) == 0 {
			t.Errorf("%v; handed over: %v", err, len(next) > 0)
		}
	})
}

func TestWaiterWithoutRenewalsDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newLockServer(t)
		n.keepTime(t)
		first, _ := c.lossySDK()
		second, link := c.lossySDK()
		holder := <-acquireLater(t, first)
		next := acquireLater(t, second)
		link.cutBeats.Store(true)
		time.Sleep(8 * time.Second)
		if err := holder.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(3 * time.Second); len(next) > 0 {
			t.Fatal("it got a lock that it must give up at once")
		}
		link.cutBeats.Store(false)
		if lock := <-next; lock.Context().Err() != nil || lock.Epoch() <= holder.Epoch()+1 {
			t.Errorf("epoch %d: %v", lock.Epoch(), lock.Context().Err())
		}
	})
}
