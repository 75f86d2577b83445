package ratelimit

import (
	"net/netip"
	"sync"
	"sync/atomic"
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
		set, defaults := New(Rates{Requests: 10, Renewals: 3, Refusals: -1}), New(Rates{})
		renew := func(id string) (time.Duration, bool) { return set.AllowRenewals(id, 1) }
		ip := netip.MustParseAddr
		for _, c := range []struct {
			what      string
			got, want int
		}{
			{"requests", countAllowed(set.AllowRequest, "a"), 20},
			{"requests of another token", countAllowed(set.AllowRequest, "b"), 20},
			{"renewals", countAllowed(renew, "a"), 6},
			{"refusals without a limit", countAllowed(set.AllowRefusal, ip("192.0.2.1")), 1000},
			{"requests by default", countAllowed(defaults.AllowRequest, "a"), 1000},
			{"refusals by default", countAllowed(defaults.AllowRefusal, ip("192.0.2.1")), 100},
			{"the same address in IPv6", countAllowed(defaults.AllowRefusal, ip("::ffff:192.0.2.1")), 0},
			{"the next address", countAllowed(defaults.AllowRefusal, ip("192.0.2.2")), 100},
			{"IPv6", countAllowed(defaults.AllowRefusal, ip("2001:db8::1")), 100},
			{"the same /64", countAllowed(defaults.AllowRefusal, ip("2001:db8::ffff:2")), 0},
			{"the next /64", countAllowed(defaults.AllowRefusal, ip("2001:db8:0:1::1")), 100},
		} {
			if c.got != c.want {
				t.Errorf("%s: %d allowed, want %d", c.what, c.got, c.want)
			}
		}
		time.Sleep(time.Second)
		if got := countAllowed(set.AllowRequest, "a"); got != 10 {
			t.Errorf("%d allowed after a second, want 10", got)
		}
	})
}

func TestLargeBatchGoesIntoDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Rates{Renewals: 100})
		for range 3 {
			if _, ok := l.AllowRenewals("a", 1000); !ok {
				t.Fatal("a full bucket refused a batch")
			}
			wait, ok := l.AllowRenewals("a", 1000)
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

func TestSetRatesChangesEveryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Rates{Refusals: -1, OwnerRequests: -1, OwnerRenewals: -1, OwnerMessages: -1})
		count := func(allow func(string, int) (time.Duration, bool)) int {
			return countAllowed(func(key string) (time.Duration, bool) { return allow(key, 1) }, "a")
		}
		for _, c := range []struct {
			rates Rates
			want  [7]int
		}{
			{Rates{1, 2, 3, 4, 5, 6, 7}, [7]int{2, 4, 15, 4, 50, 60, 70}},
			{Rates{1, 2, 3, 4, 5, 6, 8}, [7]int{0, 0, 0, 4, 0, 0, 80}}, // only a new rate refills its budget
			{Rates{}, [7]int{1000, 1000, 100, DefaultUnfinished, 500, 200, 100}},
			{Rates{-1, -1, -1, -1, -1, -1, -1}, [7]int{1000, 1000, 1000, -1, 1000, 1000, 1000}},
		} {
			l.SetRates(c.rates)
			got := [7]int{
				countAllowed(l.AllowRequest, "a"), count(l.AllowRenewals), countAllowed(l.AllowRefusal, netip.IPv6Loopback()), l.MaxUnfinished(),
				count(l.AllowOwnerRequests), count(l.AllowOwnerRenewals), count(l.AllowOwnerMessages),
			}
			if got != c.want {
				t.Errorf("%+v allow %v, want %v", c.rates, got, c.want)
			}
		}
	})
}

// The race detector checks this one, too.
func TestSettingTheSameRatesDuringUseRefillsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Rates{Requests: 50})
		var allowed atomic.Int64
		var running sync.WaitGroup
		for i := range 8 {
			running.Go(func() { allowed.Add(int64(countAllowed(l.AllowRequest, "a"))) })
			running.Go(func() { countAllowed(l.AllowRefusal, netip.IPv6Loopback()) })
			running.Go(func() { l.SetRates(Rates{Requests: 50, Refusals: float64(i - 4)}) })
		}
		if running.Wait(); allowed.Load() != 100 {
			t.Errorf("%d requests were allowed, want 100", allowed.Load())
		}
	})
}
