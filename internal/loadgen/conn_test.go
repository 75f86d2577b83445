package loadgen

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheEndOfARunIsNoFailure(t *testing.T) {
	for name, connected := range map[string]bool{"before the dial": false, "before the request": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				target := Target{Endpoints: []string{serve(t, newFakeRegistry())}, Timeout: time.Minute}
				ctx, stop := context.WithCancel(t.Context())
				var counts tallies
				c := client{newConn(ctx, &target, 0), counts.add()}
				defer c.close()
				if connected {
					if err := c.connect(); err != nil {
						t.Fatal(err)
					}
				}
				stop()
				_, err := c.call("GET", c.pathOf("/v1/alive"), "", nil)
				if !errors.Is(err, context.Canceled) {
					t.Fatalf("call returned %v", err)
				}
				if c.countFailure(err, 1); c.tally.Failed.Load() != 0 {
					t.Errorf("counted %v", c.tally.Errors)
				}
			})
		})
	}
}
