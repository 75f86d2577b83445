package lock_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

// restore replaces the state with a backup, and checks that its state DB loads as the same state.
func restore(b *testbed.Bench, backup *testbed.Disk) {
	b.T.Helper()
	b.Restart(backup, Restoration{ClusterID: "c", Revision: b.R.Revision() + 1, Rules: b.R.Rules(), Slots: b.R.Locks().OccupiedSlots()})
	b.WantStored(backup)
}

func TestRestoreBlocksTheSlotsOfTheReplacedState(t *testing.T) {
	for level, want := range map[uint32]string{core.LockRules: "new | |", core.InheritedSlotRules: "| new | a"} {
		b := testbed.NewBenchAt(t, &SetRules{Level: level})
		backup := b.Saved()
		b.Contend(1, "a", "waiter")
		restore(b, backup)
		b.Contend(5, "new")
		b.WantLock(want)
	}
}

// Every entry of the bench takes a second.
func TestInheritedSlotsKeepTheirRemainingTime(t *testing.T) {
	for _, backupTime := range []time.Duration{0, 2 * time.Hour} {
		other, b := testbed.NewLockBench(t), testbed.NewBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
		other.PassTime(backupTime)
		b.PassTime(time.Hour)
		b.Contend(2, "evicted", "holder")
		b.Entry(&Evict{NS: "ns", ID: "job:evicted"})
		b.PassTime(4 * time.Second)
		restore(b, other.Saved())
		b.PassTime(4 * time.Second)
		b.WantLock("| | evicted holder")
		b.Entry()
		b.WantLock("| | holder")
		b.PassTime(3 * time.Second)
		b.WantLock("| | holder")
		b.Entry()
		b.WantLock("| |")
	}
}

func TestSlotOfBothStatesCountsOnceUntilItsRelease(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
	first := b.Contend(4, "a", "b")
	b.Entry(&Evict{NS: "ns", ID: "job:b"})
	backup := b.Saved()
	later := b.Contend(4, "c")
	restore(b, backup)
	b.Contend(4, "x", "y")
	b.WantLock("x | y | a b c")
	b.Entry(&Leave{NS: "ns", ID: "job:c", Epoch: later})
	b.WantLock("x y | | a b")
	b.Entry(&Leave{NS: "ns", ID: "job:a", Epoch: first}, &Leave{NS: "ns", ID: "job:b", Epoch: first + 1})
	b.WantLock("x y | |")
	b.WantStored(backup)
}

func TestHoldersOfTwoClustersMayShareAnEpoch(t *testing.T) {
	other, b := testbed.NewLockBench(t), testbed.NewBenchAt(t, &SetRules{Level: core.InheritedSlotRules})
	if other.Contend(1, "theirs") != b.Contend(1, "ours") {
		t.Fatal("the epochs differ")
	}
	restore(b, other.Saved())
	b.Contend(1, "new")
	b.WantLock("| new | theirs ours")
	b.PassTime(10 * time.Second)
	b.WantLock("new | |")
}
