package lock_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestLockPassesInOrderOnReleaseAndExpiry(t *testing.T) {
	b := testbed.NewLockBench(t)
	first := b.Contend(1, "z", "y", "x")
	b.WantLock("z | y x |")
	if !b.R.Locks().HasLongQueue("ns", "job") || b.R.Locks().HasLongQueue("ns", "unused") {
		t.Error("only a lock with more waiters than holders has a long queue")
	}
	if holds, waits := b.R.Turn("ns", "job:z", first), b.R.Turn("ns", "job:y", first+1); holds.Code != core.OK || waits.Code != core.Locked {
		t.Errorf("the turns are %d and %d", holds.Code, waits.Code)
	}
	out := b.Entry(&Leave{NS: "ns", ID: "job:z", Epoch: first})
	if want := []core.Identity{{NS: "ns", ID: "job:z"}, {NS: "ns", ID: "job:y"}, {NS: "ns", ID: "job"}}; !slices.Equal(out.Locks, want) {
		t.Errorf("the handover wakes %v, want %v", out.Locks, want)
	}
	b.WantLock("y | x |")
	b.Entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: first + 1}}})
	b.WantLock("x | |")
	b.Entry(&Leave{NS: "ns", ID: "job:x", Epoch: first + 2})
	if l := b.R.Locks().Status("ns", "job", 1); l.Version != 0 || b.R.Locks().Len() != 0 {
		t.Errorf("a free lock is kept: %+v", l)
	}
}

func TestSlotStaysBlockedUnlessItsHolderHasStopped(t *testing.T) {
	for name, end := range map[string]Command{
		"eviction":    &Evict{NS: "ns", ID: "job:a"},
		"takeover":    &Grant{NS: "ns", ID: "job:a", TTL: 500},
		"transaction": &Txn{Then: []Command{&Leave{NS: "ns", ID: "job:a", Epoch: 1}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewLockBench(t)
			b.Contend(1, "a")
			b.Entry(end)
			b.WantLock("| | a")
			try := testbed.NewContend("b", 1)
			try.Try = true
			b.WantCode(core.Locked, try)
			b.Contend(5, "b") // two of the ten seconds have passed
			b.Reload()
			b.PassTime(7 * time.Second) // and one more for its entry
			b.WantLock("| b | a")
			for b.R.Expiry().Tick(b.Mono); !b.R.NeedsEntry(b.Mono); b.R.Expiry().Tick(b.Mono) {
				if b.Mono += expiry.TickEvery; b.Mono > time.Minute {
					t.Fatal("the leader never proposes an entry that frees the slot")
				}
			}
			b.Entry()
			b.WantLock("b | |")
		})
	}
}

func TestEvictedHolderFreesItsSlotByLeaving(t *testing.T) {
	b := testbed.NewLockBench(t)
	first := b.Contend(1, "a", "b")
	b.Entry(&Evict{NS: "ns", ID: "job:a"}, &Leave{NS: "ns", ID: "job:a", Epoch: first + 5}, &Leave{NS: "ns", ID: "job:x", Epoch: first}, &Txn{Then: []Command{&Leave{NS: "ns", ID: "job:a", Epoch: first}}})
	b.WantLock("| b | a")
	b.WantCode(core.OK, &Leave{NS: "ns", ID: "job:a", Epoch: first})
	b.WantLock("b | |")
}

// After the backup, any waiter may have become the holder, and may still be working.
func TestRestoreEndsContendersAndBlocksTheirSlots(t *testing.T) {
	b := testbed.NewLockBench(t)
	first := b.Contend(2, "a", "b")
	slow := testbed.NewContend("c", 2)
	slow.Grant.TTL = 60_000
	b.Entry(slow, &Evict{NS: "ns", ID: "job:b"})
	d := b.Saved()
	b.Restart(d, Restoration{ClusterID: "c"})
	if r := b.Beat(first+2, 1); r.Code != core.NotFound || b.R.Leases().Len() > 0 {
		t.Errorf("a contender came back: %+v", r)
	}
	b.Contend(2, "new")
	b.PassTime(50 * time.Second)
	b.WantLock("| new | a b")
	b.PassTime(10 * time.Second)
	d.Flush(b.R.State)
	loaded, err := d.Loaded()
	if b.R = loaded; err != nil {
		t.Fatal(err)
	}
	b.WantLock("new | |")
}

func TestEvictedWaiterBlocksNothing(t *testing.T) {
	b := testbed.NewLockBench(t)
	b.Contend(1, "a", "b", "c")
	b.Entry(&Evict{NS: "ns", ID: "job:b"})
	b.WantLock("a | c |")
}

func TestStrictestLimitCounts(t *testing.T) {
	b := testbed.NewLockBench(t)
	first := b.Contend(3, "a", "b")
	b.Contend(1, "alone")
	b.Contend(3, "c", "d")
	b.WantLock("a b | alone c d |")
	b.Entry(&Leave{NS: "ns", ID: "job:a", Epoch: first}, &Leave{NS: "ns", ID: "job:b", Epoch: first + 1})
	b.WantLock("alone | c d |")
	b.Entry(&Leave{NS: "ns", ID: "job:alone", Epoch: first + 2})
	b.WantLock("c d | |")
}

func TestContendIsIdempotentAndTakesNoIDOver(t *testing.T) {
	b := testbed.NewLockBench(t)
	try := testbed.NewContend("a", 1)
	try.Try, try.Grant.Key = true, "key"
	b.WantCode(core.OK, try)
	b.WantCode(core.Duplicate, try)
	b.WantCode(core.Taken, testbed.NewContend("a", 1))
	b.Contend(1, "b")
	b.Entry(&Leave{NS: "ns", ID: "job:a", Epoch: 1})
	b.WantCode(core.Ended, try)
	b.WantLock("b | |")
	if plain := b.Grant("job:plain"); b.R.Turn("ns", "job:plain", plain).Code != core.NoLock {
		t.Error("a plain lease has a turn")
	}
	testbed.NewBenchAt(t, &SetRules{Level: core.LockRules - 1}).WantCode(core.RulesTooOld, try)
}

func TestBlockedSlotsCountAgainstQuotas(t *testing.T) {
	b := testbed.NewLockBench(t)
	b.Entry(&SetQuotas{Quotas: policy.Quotas{Leases: 1}}, &LimitNamespaces{Max: 1})
	b.Contend(1, "a")
	b.Entry(&Evict{NS: "ns", ID: "job:a"})
	b.WantCode(core.OverQuota, testbed.NewContend("b", 1))
	b.WantCode(core.OverQuota, &Grant{NS: "other", ID: "x", TTL: 500})
	b.PassTime(10 * time.Second)
	b.WantCode(core.OK, testbed.NewContend("b", 1))
}

// lockUser is a holder as it sees itself: it works until it releases the lock or its TTL has passed.
type lockUser struct {
	limit uint32
	until uint64
}

// TestLocksExcludeAndSurviveRestarts runs random commands. It compares the lock with what its
// holders believe, and with a replica that was loaded from the incremental state DB.
func TestLocksExcludeAndSurviveRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b, d := testbed.NewLockBench(t), &testbed.Disk{Records: make(map[string][]byte)}
		limits, working, newest := map[uint64]uint32{}, map[uint64]lockUser{}, uint64(0)
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			before := b.R.Locks().Status("ns", "job", 100)
			command := drawLockCommand(rt, b.R.State)
			out := b.Entry(command)
			if c, ok := command.(*Contend); ok && out.Results[0].Code == core.OK {
				limits[out.Results[0].Lease.Epoch] = c.Limit
			}
			if c, ok := command.(*Leave); ok {
				delete(working, c.Epoch)
			}
			for _, e := range out.Events {
				if e.Type == history.EventExpired {
					delete(working, e.Epoch)
				}
			}
			l := b.R.Locks().Status("ns", "job", 100)
			for _, h := range l.Holders {
				if _, known := working[h.Epoch]; !known && h.Epoch < newest {
					rt.Fatalf("epoch %d holds the lock after %d", h.Epoch, newest)
				}
				working[h.Epoch], newest = lockUser{limits[h.Epoch], b.ClusterMS() + 1000 + uint64(h.TTL)}, max(newest, h.Epoch)
			}
			checkWorking(rt, working, b.ClusterMS())
			if before.Version = l.Version - before.Version; (before.Version == 0) != sameLock(before, l) {
				rt.Fatalf("the version does not follow the change from %+v to %+v", before, l)
			}
			if err := testbed.Audit(b.R); err != nil {
				rt.Fatal(err)
			}
			if rapid.Bool().Draw(rt, "flush") {
				d.Flush(b.R.State)
				d.Renewals = b.R.Renewals()
				loaded, err := d.Loaded()
				if err != nil {
					rt.Fatal(err)
				}
				if got := loaded.Locks().Status("ns", "job", 100); got.Version != l.Version || !sameLock(got, l) || testbed.Audit(loaded) != nil {
					rt.Fatalf("loaded %+v, want %+v", got, l)
				}
			}
		}
	})
}

func checkWorking(rt *rapid.T, working map[uint64]lockUser, now uint64) {
	for epoch, user := range working {
		if user.until <= now {
			delete(working, epoch)
		}
	}
	for epoch, user := range working {
		if len(working) > int(user.limit) {
			rt.Fatalf("epoch %d has the limit %d, and these work: %v", epoch, user.limit, working)
		}
	}
}

func sameLock(a, b lock.Status) bool {
	same := func(x, y lease.Lease) bool { x.Slot = y.Slot; return reflect.DeepEqual(x, y) }
	return slices.EqualFunc(a.Holders, b.Holders, same) && slices.EqualFunc(a.Waiters, b.Waiters, same) && slices.Equal(a.Blocked, b.Blocked)
}

func drawLockCommand(t *rapid.T, s *State) Command {
	c := testbed.NewContend(rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "suffix"), rapid.Uint32Range(1, 3).Draw(t, "limit"))
	c.Grant.TTL, c.Try = rapid.Uint32Range(500, 6000).Draw(t, "ttl"), rapid.IntRange(0, 3).Draw(t, "try") == 0
	id := c.Grant.ID
	l, alive := s.Leases().Get("ns", id)
	if ended, _ := s.History().EndRecord("ns", id); !alive {
		l.Epoch = ended.Epoch
	}
	return rapid.SampledFrom([]Command{
		c, c, c, c, &c.Grant, &Leave{NS: "ns", ID: id, Epoch: l.Epoch}, &Evict{NS: "ns", ID: id}, &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: l.Epoch}}},
		&Patch{NS: "ns", ID: id, Epoch: l.Epoch, Port: new(uint16(c.Limit))},
	}).Draw(t, "command")
}

// BenchmarkLockHandover releases a lock and joins its queue again.
func BenchmarkLockHandover(b *testing.B) {
	for _, waiters := range []int{50, 1000, 100_000} {
		b.Run(fmt.Sprint(waiters), func(b *testing.B) {
			bench := testbed.NewLockBench(b)
			for i := range waiters {
				bench.Entry(testbed.NewContend(fmt.Sprint(i), 1))
			}
			for b.Loop() {
				h := bench.R.Locks().Status("ns", "job", 0).Holders[0]
				bench.Entry(&Leave{NS: "ns", ID: h.ID, Epoch: h.Epoch}, &Contend{Grant: Grant{NS: "ns", ID: h.ID, TTL: h.TTL}})
			}
		})
	}
}
