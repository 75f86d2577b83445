package api

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// countAllowed asks 1,000 times at one moment.
func countAllowed[K any](allow func(K) (time.Duration, bool), key K) (n int) {
	for range 1000 {
		if _, ok := allow(key); ok {
			n++
		}
	}
	return n
}

func TestBudgetsAreSeparate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, defaults := newRateLimits(Rates{Requests: 10, Renewals: 3, Refusals: -1}), newRateLimits(Rates{})
		renew := func(id string) (time.Duration, bool) { return set.allowRenewals(id, 1) }
		ip := netip.MustParseAddr
		for _, c := range []struct {
			what      string
			got, want int
		}{
			{"requests", countAllowed(set.allowRequest, "a"), 20},
			{"requests of another token", countAllowed(set.allowRequest, "b"), 20},
			{"renewals", countAllowed(renew, "a"), 6},
			{"refusals without a limit", countAllowed(set.allowRefusal, ip("192.0.2.1")), 1000},
			{"requests by default", countAllowed(defaults.allowRequest, "a"), 1000},
			{"refusals by default", countAllowed(defaults.allowRefusal, ip("192.0.2.1")), 100},
			{"the same address in IPv6", countAllowed(defaults.allowRefusal, ip("::ffff:192.0.2.1")), 0},
			{"the next address", countAllowed(defaults.allowRefusal, ip("192.0.2.2")), 100},
			{"IPv6", countAllowed(defaults.allowRefusal, ip("2001:db8::1")), 100},
			{"the same /64", countAllowed(defaults.allowRefusal, ip("2001:db8::ffff:2")), 0},
			{"the next /64", countAllowed(defaults.allowRefusal, ip("2001:db8:0:1::1")), 100},
		} {
			if c.got != c.want {
				t.Errorf("%s: %d allowed, want %d", c.what, c.got, c.want)
			}
		}
		time.Sleep(time.Second)
		if got := countAllowed(set.allowRequest, "a"); got != 10 {
			t.Errorf("%d allowed after a second, want 10", got)
		}
	})
}

func TestLargeBatchGoesIntoDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRateLimits(Rates{Renewals: 100})
		for range 3 {
			if _, ok := l.allowRenewals("a", 1000); !ok {
				t.Fatal("a full bucket refused a batch")
			}
			wait, ok := l.allowRenewals("a", 1000)
			if ok || wait != 10*time.Second {
				t.Fatalf("the next batch: allowed %v, wait %v", ok, wait)
			}
			time.Sleep(wait)
		}
	})
}

func TestBucketsForgetOnlyUnusedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBuckets[int](1, time.Second)
		for key := range 3 * maxBuckets {
			b.spend(key, 1)
			if _, ok := b.spend(0, 1); ok || len(b.recent)+len(b.older) > maxBuckets {
				t.Fatalf("after %d keys: %d are kept, a spent one is allowed: %v", key, len(b.recent)+len(b.older), ok)
			}
		}
	})
}

func TestUnfinishedAreCountedByAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUnfinished(1, func(netip.Addr, int) {})
		var places []*place
		for _, addr := range []string{"192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"} {
			c, _ := net.Pipe()
			places = append(places, u.addConn(c, netip.MustParseAddr(addr)))
		}
		time.Sleep(time.Minute)
		for i, p := range places {
			if p.left.Load() != (i == 2) {
				t.Errorf("connection %d: closed is %v", i, p.left.Load())
			}
			p.abandon()
		}
		if len(u.byAddr) != 0 {
			t.Errorf("%d addresses are still remembered", len(u.byAddr))
		}
	})
}
