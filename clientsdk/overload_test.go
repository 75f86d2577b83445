package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// freeLocks is a node that grants every lock after 100 ms.
type freeLocks struct{ grants atomic.Int32 }

func (n *freeLocks) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	epoch := int32(1)
	if r.Method == http.MethodPut {
		epoch = n.grants.Add(1)
		time.Sleep(100 * time.Millisecond)
	}
	_, _ = fmt.Fprintf(w, `{"id":%q,"epoch":%d,"ttl_ms":10000,"expires_in_ms":10000,"lock_state":"held"}`, path.Base(r.URL.Path), epoch)
	return w.Result(), nil
}

// Seven connections carry 70 grants per second, and 200 calls per second arrive for 10 s.
func TestAnOverloadedClientKeepsTakingLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := new(freeLocks)
		c := dialReal(t, Config{Endpoints: []string{"http://n1"}, MaxConns: 8, WrapTransport: func(http.RoundTripper) http.RoundTripper { return node }})

		var calls sync.WaitGroup
		var served, heldBack atomic.Int32
		for i := range 2000 {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()

				switch err := c.Lead(ctx, fmt.Sprint("order-", i), func(context.Context, uint64) error { return nil }); {
				case err == nil:
					served.Add(1)
				case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() == nil:
					t.Errorf("the call ended with %v, and its context with %v", err, ctx.Err())
				case errors.Is(err, errBacklog):
					heldBack.Add(1)
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()
		time.Sleep(time.Minute)

		if served, sent := served.Load(), node.grants.Load(); served < 700 || sent != served || heldBack.Load() != 2000-served {
			t.Errorf("%d calls were served with %d registrations, and %d errors name the backlog", served, sent, heldBack.Load())
		}
	})
}

// A request that is cancelled in flight costs its connection, and makes the client try another node.
func TestAnOverloadedClientSendsOnlyCallsThatCanSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := new(freeLocks)
		c := dialReal(t, Config{Endpoints: []string{"http://n1"}, MaxConns: 8, WrapTransport: func(http.RoundTripper) http.RoundTripper { return node }})

		var calls sync.WaitGroup
		var served atomic.Int32
		for i := range 2000 {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()

				switch err := grantOn(ctx, c)(fmt.Sprint("id-", i)); {
				case err == nil && ctx.Err() == nil:
					served.Add(1)
				case err != nil && (!errors.Is(err, context.DeadlineExceeded) || ctx.Err() == nil):
					t.Errorf("the call ended with %v, and its context with %v", err, ctx.Err())
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()

		if served, sent := served.Load(), node.grants.Load(); served < 700 || sent != served {
			t.Errorf("%d calls were served in time, and %d were sent", served, sent)
		}
	})
}

func TestASkippedCallCountsAsNotSentWhenItsNodeFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialReal(t, Config{Endpoints: []string{"http://n1"}})
		g := newGate(2, 1) // one slot for calls
		ahead, err := c.admit(t.Context(), g, "n1", &call{}, 1)
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		supervised, fallSilent := context.WithCancelCause(ctx)
		time.AfterFunc(900*time.Millisecond, func() { ahead.release(nil) })
		time.AfterFunc(950*time.Millisecond, func() { fallSilent(errNodeSilent) })

		k := call{place: new(place)}
		_, err = c.admit(supervised, g, "n1", &k, 1)
		if !k.place.skipped.Load() || !errors.As(err, new(*NoAnswerError)) || !errors.As(err, new(notSentError)) || !errors.Is(err, errNodeSilent) {
			t.Errorf("skipped: %t; error: %#v", k.place.skipped.Load(), err)
		}
	})
}
