package lease

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// The calls of the SDK are those of a lock with a TTL of 12 s.
func TestALockNeedsAPassForEachRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		takes := make(chan time.Duration, 4)
		for _, d := range []time.Duration{0, 2500 * time.Millisecond, time.Hour, 0} {
			takes <- d
		}
		close(takes)
		c := newChecker(func(ctx context.Context) error { return backoff.Wait(ctx, <-takes) }, 4*time.Second)
		c.strict = true
		defer c.stop()
		late := clientsdk.ErrHealthTimeout
		for i, want := range []error{nil, late, nil, late, late, late, nil} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if err := c.health(ctx); !errors.Is(err, want) {
				t.Errorf("call %d: %v, want %v", i, err, want)
			}
			cancel()
		}
	})
}

func TestOnlyAPassKeepsAnInstanceRegistered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		takes := make(chan time.Duration, 2)
		takes <- 0
		takes <- time.Hour
		close(takes)
		c := newChecker(func(ctx context.Context) error { return backoff.Wait(ctx, <-takes) }, time.Minute)
		for i, passes := range []bool{true, true, false, false} {
			if i == 3 { // the command ends while the probe hangs
				time.AfterFunc(time.Second, c.stop)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if err := c.health(ctx); (err == nil) != passes {
				t.Errorf("call %d: %v", i, err)
			}
			cancel()
		}
	})
}
