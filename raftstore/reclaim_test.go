package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

const testDiskSize = 64 << 20

// smallDisk is a disk that holds the files of a store, and those of other programs.
type smallDisk struct {
	store  atomic.Pointer[Store]
	others atomic.Uint64
	tasks  failing.Tasks
}

func (d *smallDisk) open(t *testing.T, path string) *Store {
	s := openSingle(t, path, func(c *Config) {
		c.Failing = &d.tasks
		c.FreeSpace = func() (free, size uint64, err error) {
			return subOrZero(testDiskSize, d.used()+d.others.Load()), testDiskSize, nil
		}
	})
	d.store.Store(s)
	backoff.Sleep(t.Context(), spaceCheckEvery)
	return s
}

// used leaves out the sparse ends of the databases.
func (d *smallDisk) used() uint64 {
	s := d.store.Load()
	if s == nil {
		return 0
	}
	_, copies := sizeOfCopies(s.cfg.Dir.Path())
	return s.stateDB.Usage().Size + s.log.Usage().Size + copies
}

// watchFile returns a function that reports whether a file of the store has been replaced since the call.
func watchFile(t *testing.T, s *Store, name string) (replaced func() bool) {
	path := filepath.Join(s.cfg.Dir.Path(), name)
	f, err := os.Open(path) // stays open, so that no later file gets its inode
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return func() bool {
		before, err1 := f.Stat()
		now, err2 := os.Stat(path)
		must(t, errors.Join(err1, err2))
		return !os.SameFile(before, now)
	}
}

func TestSpaceReturnsAfterABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk smallDisk
		path := t.TempDir()
		s := disk.open(t, path)
		propose(t, s, send(1))
		acks := sendBacklog(t, s, 100, 300)
		backoff.Sleep(t.Context(), time.Minute)
		if used := disk.used(); used < 18<<20 {
			t.Fatalf("the backlog takes only %d bytes", used)
		}
		propose(t, s, acks...)
		backoff.Sleep(t.Context(), 4*spaceCheckEvery)
		if used := disk.used(); used > 2<<20 {
			t.Errorf("%d bytes are in use after the acks", used)
		}
		for _, name := range []string{statedb.FileName, raftlog.FileName} {
			if info, err := os.Stat(filepath.Join(path, name)); err != nil || uint64(info.Size()) > 18<<20 { // bbolt grows a file by 16 MiB
				t.Errorf("%s: %v, %v", name, info, err)
			}
		}
		stateReplaced, logReplaced, snapshot := watchFile(t, s, statedb.FileName), watchFile(t, s, raftlog.FileName), newestSnapshotID(t, s)
		backoff.Sleep(t.Context(), time.Hour)
		if stateReplaced() || logReplaced() || newestSnapshotID(t, s) != snapshot {
			t.Error("the store continues to compact")
		}
		afterCrash(t, s).machine.hasBody(t, 1, true)
	})
}

func TestAStateAtItsCapacityLeavesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk smallDisk
		s := disk.open(t, t.TempDir())
		space, _ := s.StateSpace()
		for n := 0; space.Used < space.Capacity; n++ {
			sendBacklog(t, s, n, n+1)
			backoff.Sleep(t.Context(), 100*time.Millisecond)
			space, _ = s.StateSpace()
		}
		if space.Used < testDiskSize/7 {
			t.Errorf("the state ends at %d bytes", space.Used)
		}
		must(t, s.Snapshot())
		s.measureSpace()
		space, _ = s.StateSpace()
		backup, err := s.Backup()
		must(t, err)
		defer backup.Close()
		must(t, s.checkRoom(space.Used)) // for a snapshot or a compaction beside the backup
		s.measureSpace()
		if now, _ := s.StateSpace(); now.Capacity < space.Capacity*19/20 {
			t.Errorf("the backup lowers the capacity from %d to %d", space.Capacity, now.Capacity)
		}
	})
}

func TestABusyLogKeepsItsFreePages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk smallDisk
		s := disk.open(t, t.TempDir())
		logReplaced := watchFile(t, s, raftlog.FileName)
		for n := range 300 {
			propose(t, s, sendBacklog(t, s, n, n+1)...)
			backoff.Sleep(t.Context(), time.Second)
		}
		if first, _ := s.log.Bounds(); first == 1 || logReplaced() {
			t.Errorf("the log begins at %d; compacted: %v", first, logReplaced())
		}
	})
}

func TestALogThatIsKeptForAFollowerLeavesMailNoAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk smallDisk
		s := disk.open(t, t.TempDir())
		follower := raft.ServerID(s.cfg.Dir.Identity().ServerID()) // any member will do
		s.log.KeepFor(follower, 2, s.Term())
		for n := range 300 {
			propose(t, s, sendBacklog(t, s, n, n+1)...)
		}
		backoff.Sleep(t.Context(), time.Minute)
		if space, _ := s.StateSpace(); space.Allowance != 0 {
			t.Errorf("with a log of %d bytes: %+v", s.log.Usage().Live, space)
		}
		s.log.Release(follower)
		backoff.Sleep(t.Context(), time.Minute)
		if space, _ := s.StateSpace(); space.Allowance == 0 || disk.used() > 6<<20 {
			t.Errorf("%d bytes are in use after the follower has caught up: %+v", disk.used(), space)
		}
	})
}

func TestACopyThatDoesNotFitIsNotBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk smallDisk
		s := disk.open(t, t.TempDir())
		acks := sendBacklog(t, s, 0, 100)
		backoff.Sleep(t.Context(), time.Minute)
		disk.others.Store(testDiskSize)
		propose(t, s, acks[20:]...)
		backoff.Sleep(t.Context(), 3*time.Minute)
		if err := s.Snapshot(); err == nil || !strings.Contains(err.Error(), ErrNoRoom.Error()) {
			t.Errorf("a snapshot on a full disk: %v", err)
		}
		if list := disk.tasks.List(); len(list) == 0 || list[0].Name != compactionTask.Name || !strings.Contains(list[0].Cause, ErrNoRoom.Error()) {
			t.Errorf("failing are %+v", list)
		}
		disk.others.Store(testDiskSize - disk.used() - 2_500_000) // still nearly full
		backoff.Sleep(t.Context(), 2*time.Minute)
		if list := disk.tasks.List(); len(list) != 0 || s.FreeSpaceLow() {
			t.Errorf("nearly full: %v; failing are %+v", s.FreeSpaceLow(), list)
		}
	})
}

func TestACompactionThatWritesKeepOvertakingIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "busy.db" // the store's own rounds report the real files
		var disk smallDisk
		s := disk.open(t, t.TempDir())
		attempt := func(result error) []failing.Failure {
			must(t, s.reportCompaction(name, s.compact(name, func() error { return result })))
			return disk.tasks.List()
		}
		for range overtakenTask.Grace / time.Minute {
			if list := attempt(boltfile.ErrOvertaken); len(list) != 0 {
				t.Fatalf("in a burst, failing are %+v", list)
			}
			backoff.Sleep(t.Context(), time.Minute)
		}
		if list := attempt(boltfile.ErrOvertaken); len(list) != 1 || list[0].Cure != overtakenTask.Cure {
			t.Errorf("failing are %+v", list)
		}
		if list := attempt(nil); len(list) != 0 {
			t.Errorf("after a success, failing are %+v", list)
		}
	})
}

func TestAStartRemovesOldSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.Snapshot())
		must(t, s.Close())
		old := filepath.Join(path, snapshots.DirName, "1-1-1") // without meta.json, Raft would never remove it
		must(t, errors.Join(os.Mkdir(old, 0o700), os.WriteFile(filepath.Join(old, "state.bin"), []byte("old"), 0o600)))
		openSingle(t, path)
		if list, err := os.ReadDir(filepath.Dir(old)); err != nil || len(list) != 1 || list[0].Name() == "1-1-1" {
			t.Errorf("the snapshots are %v, %v", list, err)
		}
	})
}
