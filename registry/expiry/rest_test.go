package expiry_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

// tickOrRest is tick after a rest, if the replica allows one.
func tickOrRest(c *testbed.TickingBench) *Expire {
	if c.R.Expiry().Rest(c.Mono, c.R.NeedsEntry) {
		c.Mono += expiry.RestEvery - expiry.TickEvery
	}
	return c.Tick()
}

func TestRestDelaysNoExpiry(t *testing.T) {
	for ttl := uint32(3000); ttl < 3100; ttl += 7 {
		for _, pinged := range []bool{false, true} {
			c := testbed.NewTickingBench(t)
			c.ApplyOne(&SetRules{Level: core.LatestRules})
			want := time.Duration(ttl) * ms
			if pinged {
				c.ApplyOne(&Ping{NS: "ns", ID: "a", TTL: ttl})
			} else {
				hold(c, "a", ttl)
			}
			ticks := 1
			for ; tickOrRest(c) == nil && c.Mono < time.Minute; ticks++ {
			}
			checkBetween(c, c.Mono, want+100*ms, slack-expiry.TickEvery)
			if ticks > 50 {
				t.Errorf("%d ticks in %v", ticks, c.Mono)
			}
		}
	}
}

func TestManyLeasesRestUntilATickLeavesWork(t *testing.T) {
	const ttl = 20 * time.Second
	c := testbed.NewTickingBench(t)
	testbed.Populate(t, c.R, 4*expiry.TickWork, uint32(ttl/ms))
	c.At.Index = c.R.Index()

	rests, others := 0, 0
	for c.Mono < ttl-150*ms { // no lease is about to expire
		before := c.Mono
		tickOrRest(c)
		if c.Mono-before == expiry.RestEvery {
			rests++
		} else {
			others++
		}
	}
	if rests < 190 || others == 0 {
		t.Errorf("got %d rests and %d other ticks, want at least 190 rests, and ticks while the wheel moves its leases", rests, others)
	}

	for tickOrRest(c) == nil && c.Mono < time.Minute {
	}
	checkBetween(c, c.Mono, ttl+100*ms, slack)
}

func TestRenewedLeasesDoNotEndARest(t *testing.T) {
	c := testbed.NewTickingBench(t)
	var epochs []uint64
	for i := range 30 {
		epochs = append(epochs, hold(c, fmt.Sprint(i), 10_000))
	}
	for i := range 600 {
		c.Beat(epochs[i%30], uint64(i+1))
		if x := tickOrRest(c); x != nil {
			t.Fatalf("at %v due: %+v", c.Mono, x.Expirations)
		}
	}
	if c.Mono != time.Minute || c.R.Expiry().Clock(c.Mono) != 60_000 {
		t.Errorf("600 ticks took %v, of which %d ms counted", c.Mono, c.R.Expiry().Clock(c.Mono))
	}
}

func TestALateTickAfterARest(t *testing.T) {
	for _, test := range []struct {
		late, stall time.Duration
		counted     expiry.LeaseTime
		restsAgain  bool
	}{{40 * ms, 0, 140, true}, {90 * ms, 0, 190, false}, {390 * ms, 0, 200, false}, {time.Second, time.Second, 200, false}} {
		c := testbed.NewTickingBench(t)
		if !c.R.Expiry().Rest(0, c.R.NeedsEntry) {
			t.Fatal("an empty replica does not rest")
		}
		c.Mono = expiry.RestEvery + test.late
		if stall := c.R.Expiry().Tick(c.Mono); stall != test.stall || c.R.Expiry().Clock(c.Mono) != test.counted || c.R.Expiry().Rest(c.Mono, c.R.NeedsEntry) != test.restsAgain {
			t.Errorf("%+v: a stall of %v, and %d ms counted", test, stall, c.R.Expiry().Clock(c.Mono))
		}
		if runFor(c, expiry.WaryFor+expiry.TickEvery); !c.R.Expiry().Rest(c.Mono, c.R.NeedsEntry) {
			t.Errorf("%+v: no rest after %v", test, c.Mono)
		}
	}
}
