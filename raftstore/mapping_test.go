package raftstore

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// TestMappingLeavesRoom: the mapping of an open database is far larger than its file,
// even if the file is larger than usual.
func TestMappingLeavesRoom(t *testing.T) {
	if boltfile.DefaultMapping() < boltfile.RoomyMapping {
		testenv.Unavailable(t, "a 64-bit Unix without ulimit -v")
	}
	path := t.TempDir()
	openDir(t, path)
	if runtime.GOOS != "linux" {
		return
	}
	check := func(dir, name string) {
		t.Helper()
		if got := int64(storetest.Mapped(t, filepath.Join(filepath.Base(filepath.Dir(dir)), filepath.Base(dir), name), "Size:")) << 10; got < boltfile.RoomyMapping {
			t.Errorf("the kernel has mapped %d bytes of %s", got, name)
		}
	}
	check(path, raftlog.FileName)
	check(path, statedb.FileName)
	withFollower(t, func(_ *testing.T, f *scriptedFollower) {
		f.install(1)
		check(f.path, statedb.FileName)
	})
}

// TestSizeIsKnownAtTheStart: the size of state.db decides whether there is room for a
// backup, and when the log is cut. So it must be known before the first write.
func TestSizeIsKnownAtTheStart(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 300)
	must(t, s.machine.flush())
	before := s.stateDB.Usage().Size
	must(t, s.Close())
	s = openSingle(t, path)
	if got := s.stateDB.Usage().Size; got < before || before == 0 {
		t.Errorf("state.db had %d bytes, after a restart it is said to have %d", before, got)
	}
	m := newMachine(t)
	snapshot, err := s.machine.snapshot(forRaft)
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Stream(&stream))
	must(t, m.restoreSnapshot(&stream, 0))
	if got := m.stateDB.Usage().Size; got < snapshot.Header.Length {
		t.Errorf("an installed snapshot of %d bytes is said to have %d", snapshot.Header.Length, got)
	}
}
