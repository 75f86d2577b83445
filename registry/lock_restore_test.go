package registry

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
)

// restore replaces the state with a backup, and checks that its image loads as the same state.
func (b *bench) restore(backup *disk) {
	b.t.Helper()
	b.restart(backup, Restoration{ClusterID: "c", Revision: b.r.Revision() + 1, Rules: b.r.Rules(), Slots: b.r.Locks().OccupiedSlots()})
	b.wantStored(backup)
}

func (b *bench) wantStored(d *disk) {
	b.t.Helper()
	d.flush(b.r.State)
	d.renewals = b.r.Renewals()
	if loaded, err := d.loaded(); err != nil || loaded.core.Sum != b.r.core.Sum {
		b.t.Fatalf("the image differs from the state: %v", err)
	}
}

func TestRestoreBlocksTheSlotsOfTheReplacedState(t *testing.T) {
	for level, want := range map[uint32]string{core.LockRules: "new | |", core.InheritedSlotRules: "| new | a"} {
		b := newBenchAt(t, &SetRules{Level: level})
		backup := b.saved()
		b.contend(1, "a", "waiter")
		b.restore(backup)
		b.contend(5, "new")
		b.wantLock(want)
	}
}

// Every entry of the bench takes a second.
func TestInheritedSlotsKeepTheirRemainingTime(t *testing.T) {
	for _, backupTime := range []time.Duration{0, 2 * time.Hour} {
		other, b := newLockBench(t), newBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
		other.passTime(backupTime)
		b.passTime(time.Hour)
		b.contend(2, "evicted", "holder")
		b.entry(&Evict{NS: "ns", ID: "job:evicted"})
		b.passTime(4 * time.Second)
		b.restore(other.saved())
		b.passTime(4 * time.Second)
		b.wantLock("| | evicted holder")
		b.entry()
		b.wantLock("| | holder")
		b.passTime(3 * time.Second)
		b.wantLock("| | holder")
		b.entry()
		b.wantLock("| |")
	}
}

func TestSlotOfBothStatesCountsOnceUntilItsRelease(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
	first := b.contend(4, "a", "b")
	b.entry(&Evict{NS: "ns", ID: "job:b"})
	backup := b.saved()
	later := b.contend(4, "c")
	b.restore(backup)
	b.contend(4, "x", "y")
	b.wantLock("x | y | a b c")
	b.entry(&Leave{NS: "ns", ID: "job:c", Epoch: later})
	b.wantLock("x y | | a b")
	b.entry(&Leave{NS: "ns", ID: "job:a", Epoch: first}, &Leave{NS: "ns", ID: "job:b", Epoch: first + 1})
	b.wantLock("x y | |")
	b.wantStored(backup)
}

func TestHoldersOfTwoClustersMayShareAnEpoch(t *testing.T) {
	other, b := newLockBench(t), newBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
	if other.contend(1, "theirs") != b.contend(1, "ours") {
		t.Fatal("the epochs differ")
	}
	b.restore(other.saved())
	b.contend(1, "new")
	b.wantLock("| new | theirs ours")
	b.passTime(10 * time.Second)
	b.wantLock("new | |")
}
