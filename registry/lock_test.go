package registry

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/policy"
)

func newLockBench(t testing.TB) *bench { return newBenchAt(t, &SetRules{Level: core.LockRules}) }

func newContend(suffix string, limit uint32) *Contend {
	return &Contend{Grant: Grant{NS: "ns", ID: "job:" + suffix, TTL: 10_000}, Limit: limit}
}

// contend adds contenders to the lock "job", and returns the epoch of the first.
func (b *bench) contend(limit uint32, suffixes ...string) uint64 {
	b.t.Helper()
	for _, suffix := range suffixes {
		b.wantCode(core.OK, newContend(suffix, limit))
	}
	first, _ := b.r.Leases().Get("ns", "job:"+suffixes[0])
	return first.Epoch
}

// reload replaces the replica by one that is loaded from its first flush.
func (b *bench) reload() {
	b.t.Helper()
	var err error
	if b.r, err = b.saved().loaded(); err != nil {
		b.t.Fatal(err)
	}
}

// wantLock compares the lock "job" with a text such as "a b | c | d": holders, waiters, blocked.
func (b *bench) wantLock(want string) {
	b.t.Helper()
	b.check()
	l := b.r.Locks().Status("ns", "job", 100)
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
		b.t.Fatalf("the lock is %q, want %q", text, want)
	}
}

func TestLockPassesInOrderOnReleaseAndExpiry(t *testing.T) {
	b := newLockBench(t)
	first := b.contend(1, "z", "y", "x")
	b.wantLock("z | y x |")
	if !b.r.Locks().HasLongQueue("ns", "job") || b.r.Locks().HasLongQueue("ns", "unused") {
		t.Error("only a lock with more waiters than holders has a long queue")
	}
	if holds, waits := b.r.Turn("ns", "job:z", first), b.r.Turn("ns", "job:y", first+1); holds.Code != core.OK || waits.Code != core.Locked {
		t.Errorf("the turns are %d and %d", holds.Code, waits.Code)
	}
	out := b.entry(&Leave{NS: "ns", ID: "job:z", Epoch: first})
	if want := []core.Identity{{NS: "ns", ID: "job:z"}, {NS: "ns", ID: "job:y"}, {NS: "ns", ID: "job"}}; !slices.Equal(out.Locks, want) {
		t.Errorf("the handover wakes %v, want %v", out.Locks, want)
	}
	b.wantLock("y | x |")
	b.entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: first + 1}}})
	b.wantLock("x | |")
	b.entry(&Leave{NS: "ns", ID: "job:x", Epoch: first + 2})
	if l := b.r.Locks().Status("ns", "job", 1); l.Version != 0 || b.r.locks.Len() != 0 {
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
			b := newLockBench(t)
			b.contend(1, "a")
			b.entry(end)
			b.wantLock("| | a")
			try := newContend("b", 1)
			try.Try = true
			b.wantCode(core.Locked, try)
			b.contend(5, "b") // two of the ten seconds have passed
			b.reload()
			b.passTime(7 * time.Second) // and one more for its entry
			b.wantLock("| b | a")
			for b.r.Expiry().Tick(b.mono); !b.r.NeedsEntry(b.mono); b.r.Expiry().Tick(b.mono) {
				if b.mono += expiry.TickEvery; b.mono > time.Minute {
					t.Fatal("the leader never proposes an entry that frees the slot")
				}
			}
			b.entry()
			b.wantLock("b | |")
		})
	}
}

func TestEvictedHolderFreesItsSlotByLeaving(t *testing.T) {
	b := newLockBench(t)
	first := b.contend(1, "a", "b")
	b.entry(&Evict{NS: "ns", ID: "job:a"}, &Leave{NS: "ns", ID: "job:a", Epoch: first + 5}, &Leave{NS: "ns", ID: "job:x", Epoch: first}, &Txn{Then: []Command{&Leave{NS: "ns", ID: "job:a", Epoch: first}}})
	b.wantLock("| b | a")
	b.wantCode(core.OK, &Leave{NS: "ns", ID: "job:a", Epoch: first})
	b.wantLock("b | |")
}

// After the backup, any waiter may have become the holder, and may still be working.
func TestRestoreEndsContendersAndBlocksTheirSlots(t *testing.T) {
	b := newLockBench(t)
	first := b.contend(2, "a", "b")
	slow := newContend("c", 2)
	slow.Grant.TTL = 60_000
	b.entry(slow, &Evict{NS: "ns", ID: "job:b"})
	d := b.saved()
	b.restart(d, Restoration{ClusterID: "c"})
	if r := b.beat(first+2, 1); r.Code != core.NotFound || b.r.Leases().Len() > 0 {
		t.Errorf("a contender came back: %+v", r)
	}
	b.contend(2, "new")
	b.passTime(50 * time.Second)
	b.wantLock("| new | a b")
	b.passTime(10 * time.Second)
	d.flush(b.r.State)
	loaded, err := d.loaded()
	if b.r = loaded; err != nil {
		t.Fatal(err)
	}
	b.wantLock("new | |")
}

func TestEvictedWaiterBlocksNothing(t *testing.T) {
	b := newLockBench(t)
	b.contend(1, "a", "b", "c")
	b.entry(&Evict{NS: "ns", ID: "job:b"})
	b.wantLock("a | c |")
}

func TestStrictestLimitCounts(t *testing.T) {
	b := newLockBench(t)
	first := b.contend(3, "a", "b")
	b.contend(1, "alone")
	b.contend(3, "c", "d")
	b.wantLock("a b | alone c d |")
	b.entry(&Leave{NS: "ns", ID: "job:a", Epoch: first}, &Leave{NS: "ns", ID: "job:b", Epoch: first + 1})
	b.wantLock("alone | c d |")
	b.entry(&Leave{NS: "ns", ID: "job:alone", Epoch: first + 2})
	b.wantLock("c d | |")
}

func TestContendIsIdempotentAndTakesNoIDOver(t *testing.T) {
	b := newLockBench(t)
	try := newContend("a", 1)
	try.Try, try.Grant.Key = true, "key"
	b.wantCode(core.OK, try)
	b.wantCode(core.Duplicate, try)
	b.wantCode(core.Taken, newContend("a", 1))
	b.contend(1, "b")
	b.entry(&Leave{NS: "ns", ID: "job:a", Epoch: 1})
	b.wantCode(core.Ended, try)
	b.wantLock("b | |")
	if plain := b.grant("job:plain"); b.r.Turn("ns", "job:plain", plain).Code != core.NoLock {
		t.Error("a plain lease has a turn")
	}
	newBenchAt(t, &SetRules{Level: core.LockRules - 1}).wantCode(core.RulesTooOld, try)
}

func TestBlockedSlotsCountAgainstQuotas(t *testing.T) {
	b := newLockBench(t)
	b.entry(&SetQuotas{policy.Quotas{Leases: 1}}, &LimitNamespaces{Max: 1})
	b.contend(1, "a")
	b.entry(&Evict{NS: "ns", ID: "job:a"})
	b.wantCode(core.OverQuota, newContend("b", 1))
	b.wantCode(core.OverQuota, &Grant{NS: "other", ID: "x", TTL: 500})
	b.passTime(10 * time.Second)
	b.wantCode(core.OK, newContend("b", 1))
}

func TestContendersAreNeverHeld(t *testing.T) {
	b := newLockBench(t)
	b.r.Expiry().Protect([]expiry.Protection{{NS: "ns", Window: time.Minute}})
	holder, plain := b.contend(1, "a"), b.grant("plain")
	for epoch, want := range map[uint64]bool{holder: false, plain: true} {
		slot, _ := b.r.leases.FindEpoch(epoch)
		r, _ := b.applyOne(&Hold{Term: 1, NS: "ns", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: epoch}}})
		if expiry.IsProtected(b.r.expiry, slot) != want || (r.Affected == 1) != want {
			t.Errorf("epoch %d: held %d, want %v", epoch, r.Affected, want)
		}
	}
	living, _ := expiry.AuditScope(b.r.expiry, "ns", "")
	b.entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: holder}}})
	if _, expired := expiry.AuditScope(b.r.expiry, "ns", ""); living != 1 || expired != 0 {
		t.Errorf("the protection counts %d living and %d expired leases", living, expired)
	}
}

// lockUser is a holder as it sees itself: it works until it releases the lock or its TTL has passed.
type lockUser struct {
	limit uint32
	until uint64
}

// TestLocksExcludeAndSurviveRestarts runs random commands. It compares the lock with what its
// holders believe, and with a replica that was loaded from the incremental image.
func TestLocksExcludeAndSurviveRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b, d := newLockBench(t), &disk{records: make(map[string][]byte)}
		limits, working, newest := map[uint64]uint32{}, map[uint64]lockUser{}, uint64(0)
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			before := b.r.Locks().Status("ns", "job", 100)
			command := drawLockCommand(rt, b.r.State)
			out := b.entry(command)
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
			l := b.r.Locks().Status("ns", "job", 100)
			for _, h := range l.Holders {
				if _, known := working[h.Epoch]; !known && h.Epoch < newest {
					rt.Fatalf("epoch %d holds the lock after %d", h.Epoch, newest)
				}
				working[h.Epoch], newest = lockUser{limits[h.Epoch], b.r.core.ClusterMS + 1000 + uint64(h.TTL)}, max(newest, h.Epoch)
			}
			checkWorking(rt, working, b.r.core.ClusterMS)
			if before.Version = l.Version - before.Version; (before.Version == 0) != sameLock(before, l) {
				rt.Fatalf("the version does not follow the change from %+v to %+v", before, l)
			}
			if err := audit(b.r.State); err != nil {
				rt.Fatal(err)
			}
			if rapid.Bool().Draw(rt, "flush") {
				d.flush(b.r.State)
				d.renewals = b.r.Renewals()
				loaded, err := d.loaded()
				if err != nil {
					rt.Fatal(err)
				}
				if got := loaded.Locks().Status("ns", "job", 100); got.Version != l.Version || !sameLock(got, l) || audit(loaded.State) != nil {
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
	c := newContend(rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "suffix"), rapid.Uint32Range(1, 3).Draw(t, "limit"))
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
			bench := newLockBench(b)
			for i := range waiters {
				bench.entry(newContend(fmt.Sprint(i), 1))
			}
			for b.Loop() {
				h := bench.r.Locks().Status("ns", "job", 0).Holders[0]
				bench.entry(&Leave{NS: "ns", ID: h.ID, Epoch: h.Epoch}, &Contend{Grant: Grant{NS: "ns", ID: h.ID, TTL: h.TTL}})
			}
		})
	}
}
