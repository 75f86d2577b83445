package testbed

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

func NewLockBench(t testing.TB) *Bench {
	return NewBenchAt(t, &registry.SetRules{Level: core.LockRules})
}

func NewContend(suffix string, limit uint32) *registry.Contend {
	return &registry.Contend{Grant: registry.Grant{NS: "ns", ID: "job:" + suffix, TTL: 10_000}, Limit: limit}
}

// Contend adds contenders to the lock "job", and returns the epoch of the first.
func (b *Bench) Contend(limit uint32, suffixes ...string) uint64 {
	b.T.Helper()
	for _, suffix := range suffixes {
		b.WantCode(core.OK, NewContend(suffix, limit))
	}
	first, _ := b.R.Leases().Get("ns", "job:"+suffixes[0])
	return first.Epoch
}

// WantLock compares the lock "job" with a text such as "a b | c | d": holders, waiters, blocked.
func (b *Bench) WantLock(want string) {
	b.T.Helper()
	b.Check()
	l := b.R.Locks().Status("ns", "job", 100)
	var got []string
	for _, leases := range [][]lease.Lease{l.Holders, l.Waiters} {
		for _, lease := range leases {
			got = append(got, lease.ID)
		}
		got = append(got, "|")
	}
	for _, slot := range l.Blocked {
		got = append(got, slot.ID)
	}
	if text := strings.ReplaceAll(strings.Join(got, " "), "job:", ""); text != want {
		b.T.Fatalf("the lock is %q, want %q", text, want)
	}
}
