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

	"github.com/rollcall/rollcall/internal/sdk/transport"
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
				case errors.Is(err, transport.ErrBacklog):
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
