package telemetry

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

func (n *testNode) contend(ns, id string, limit uint32) (release func()) {
	epoch := n.Apply(&registry.Contend{Grant: registry.Grant{NS: ns, ID: id, TTL: 10_000}, Limit: limit}).Results[0].Lease.Epoch
	return func() { n.Apply(&registry.Leave{NS: ns, ID: id, Epoch: epoch}) }
}

func TestLockKeepsItsCountBetweenTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(5)
		go n.locks.Run(t.Context())
		first, second := n.contend("ns", "job:eu:web-1-abcdefgh23", 1), n.contend("ns", "job:eu:web-2-abcdefgh45", 1)
		want(t, n.locks, "lock_held_by", "web-1 job:eu ns 1")
		want(t, n.locks, "lock_waiters", "job:eu ns 1")
		first()
		want(t, n.locks, "lock_held_by", "web-2 job:eu ns 1")
		second()
		n.locks.Reload()
		n.locks.Observe([]core.Identity{{NS: "ns", ID: "job:eu"}}, false)
		n.idle(24 * time.Hour)
		want(t, n.locks, "lock_held_by")
		want(t, n.locks, "lock_holders", "job:eu ns 0")
		want(t, n.locks, "lock_acquisitions_total", "job:eu ns 2")
		n.idle(time.Hour)
		want(t, n.locks, "lock_holders")
	})
}

func TestHoldersAreFewAndHaveNoRandomLabels(t *testing.T) {
	n := newTestNode(5)
	for _, suffix := range []string{"a-0123456789", "a-abcdefghij", "0b0e6a52-7c1d-4f7e-9a55-3d2f6c8e1b47", "x7k2", "b-abcdefghij", "c-abcdefghij"} {
		n.contend("ns", "job:"+suffix, 10)
	}
	want(t, n.locks, "lock_held_by", "a job ns 2", "b job ns 1", "unknown job ns 2")
	want(t, n.locks, "lock_holders", "job ns 6")
	if lines := gather(t, NewLocks(n.View, -1)); lines != nil {
		t.Errorf("switched off: %q", lines)
	}
}

func TestFloodOfLockNamesDisplacesNoRegularLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(5)
		go n.locks.Run(t.Context())
		n.contend("ns", "leader:a", 1)
		for range 2 {
			n.contend("ns", "cron:a", 1)()
			n.idle(time.Hour)
		}
		for i := range 100 {
			n.contend("ns", fmt.Sprintf("order-%d:a", i), 1)()
		}
		n.contend("other", "own:a", 1)
		for _, id := range []string{"z:a", "y:a", "x:a"} {
			n.contend("ns", id, 1)
		}
		n.Apply(&registry.Evict{NS: "ns", ID: "z:a"})
		want(t, n.locks, "lock_holders", "cron ns 0", "leader ns 1", "order-0 ns 0", "order-1 ns 0", "own other 1")
		want(t, n.locks, "locks_unlisted", "3")
		n.idle(briefLock)
		want(t, n.locks, "lock_holders", "cron ns 0", "leader ns 1", "own other 1", "y ns 1", "z ns 0")
		want(t, n.locks, "locks_unlisted", "1")
	})
}

func TestPerRequestLocksTakeNoPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(5)
		go n.locks.Run(t.Context())
		synctest.Wait()
		order := func(i int) string { return fmt.Sprintf("order-%d:req@web-abcdefghij", i) }
		for i := range 500 {
			n.contend("ns", order(i), 1)()
		}
		for i := range 10 {
			n.contend("ns", order(i), 1)
		}
		n.Apply(&registry.Evict{NS: "ns", ID: order(0)})
		n.locks.Reload()
		n.idle(time.Minute)
		n.contend("ns", "scheduler:a", 1)
		want(t, n.locks, "lock_holders", "scheduler ns 1")
		want(t, n.locks, "locks_unlisted", "0")

		release := n.contend("ns", "order-1:admin-abcdefghij", 1) // without the option
		n.idle(time.Minute)
		want(t, n.locks, "lock_held_by", "unknown scheduler ns 1", "web order-1 ns 1")
		release()
		want(t, n.locks, "locks_unlisted", "0")
	})
}

func TestReloadFindsLocksBehindAFullNamespace(t *testing.T) {
	n := newTestNode(5)
	for i := range 6 {
		n.contend("a", fmt.Sprint(i, ":x"), 1)
	}
	n.locks.Reload()
	n.contend("b", "own:x", 1)
	n.locks.refresh()
	want(t, n.locks, "lock_holders own", "b 1")
}

func BenchmarkManyLocks(b *testing.B) {
	n := newTestNode(500)
	for i := range 100_000 {
		n.contend("ns", fmt.Sprintf("order-%d:host-abcdefghij", i), 1)
	}
	for name, f := range map[string]func(){"read": func() { n.locks.read() }, "refresh": n.locks.refresh} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}
