package registry

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

// tickOrRest is tick after a rest, if the replica allows one.
func (c *tickingBench) tickOrRest() *Expire {
	if c.r.Expiry().Rest(c.mono, c.r.NeedsEntry) {
		c.mono += expiry.RestEvery - expiry.TickEvery
	}
	return c.tick()
}

func TestRestDelaysNoExpiry(t *testing.T) {
	for ttl := uint32(3000); ttl < 3100; ttl += 7 {
		for _, pinged := range []bool{false, true} {
			c := newTickingBench(t)
			c.applyOne(&SetRules{Level: core.LatestRules})
			want := time.Duration(ttl) * ms
			if pinged {
				c.applyOne(&Ping{NS: "ns", ID: "a", TTL: ttl})
			} else {
				c.hold("a", ttl)
			}
			ticks := 1
			for ; c.tickOrRest() == nil && c.mono < time.Minute; ticks++ {
			}
			c.checkBetween(c.mono, want+100*ms, slack-expiry.TickEvery)
			if ticks > 50 {
				t.Errorf("%d ticks in %v", ticks, c.mono)
			}
		}
	}
}

func TestRenewedLeasesDoNotEndARest(t *testing.T) {
	c := newTickingBench(t)
	var epochs []uint64
	for i := range 30 {
		epochs = append(epochs, c.hold(fmt.Sprint(i), 10_000))
	}
	for i := range 600 {
		c.beat(epochs[i%30], uint64(i+1))
		if x := c.tickOrRest(); x != nil {
			t.Fatalf("at %v due: %+v", c.mono, x.Expirations)
		}
	}
	if c.mono != time.Minute || c.r.Expiry().Clock(c.mono) != 60_000 {
		t.Errorf("600 ticks took %v, of which %d ms counted", c.mono, c.r.Expiry().Clock(c.mono))
	}
}

func TestALateTickAfterARest(t *testing.T) {
	for _, test := range []struct {
		late, stall time.Duration
		counted     expiry.LeaseTime
		restsAgain  bool
	}{{40 * ms, 0, 140, true}, {90 * ms, 0, 190, false}, {390 * ms, 0, 200, false}, {time.Second, time.Second, 200, false}} {
		c := newTickingBench(t)
		if !c.r.Expiry().Rest(0, c.r.NeedsEntry) {
			t.Fatal("an empty replica does not rest")
		}
		c.mono = expiry.RestEvery + test.late
		if stall := c.r.Expiry().Tick(c.mono); stall != test.stall || c.r.Expiry().Clock(c.mono) != test.counted || c.r.Expiry().Rest(c.mono, c.r.NeedsEntry) != test.restsAgain {
			t.Errorf("%+v: a stall of %v, and %d ms counted", test, stall, c.r.Expiry().Clock(c.mono))
		}
		if c.runFor(waryFor + expiry.TickEvery); !c.r.Expiry().Rest(c.mono, c.r.NeedsEntry) {
			t.Errorf("%+v: no rest after %v", test, c.mono)
		}
	}
}
