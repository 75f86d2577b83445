package raftstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
)

// TestGrowthEndsACopy: when state.db needs a larger mapping, the write waits neither
// for a slow copy nor for one that has not begun.
func TestGrowthEndsACopy(t *testing.T) {
	for _, begun := range []bool{true, false} {
		t.Run(fmt.Sprintf("begun=%v", begun), func(t *testing.T) { growAmidACopy(t, begun) })
	}
}

func growAmidACopy(t *testing.T, begun bool) {
	m := newMachine(t)
	m.apply(t, 1, grant("a"))
	must(t, m.flush())
	must(t, m.image.db.Close())
	db, err := boltfile.Open(m.image.path, 0)
	must(t, err)
	m.image.db, m.image.mapping, m.image.copyTimeout = db, 0, 0

	snapshot, err := m.snapshot(new(imageReader))
	must(t, err)
	must(t, m.image.writeQueue())
	copied, writing := make(chan error, 1), make(chan struct{})
	var once sync.Once
	start := func() {
		copied <- snapshot.writeTo(writerFunc(func(p []byte) (int, error) { // a disk that accepts nothing until the copy has to end
			once.Do(func() { close(writing) })
			for !snapshot.reader.outgrown.Load() {
				runtime.Gosched()
			}
			return len(p), nil
		}))
		snapshot.Release()
	}
	if begun {
		go start()
		<-writing
	}
	for i := range 20 {
		m.apply(t, uint64(i)+2, &registry.Send{NS: "default", ID: fmt.Sprint("m", i), TTL: 3_600_000, Body: registry.Body{Data: make([]byte, 60_000)}})
	}
	must(t, m.flush())
	if !begun {
		start()
	}
	if err := <-copied; !errors.Is(err, errOutgrown) {
		t.Errorf("the copy ended with %v", err)
	}

	again, err := m.snapshot(new(imageReader))
	must(t, err)
	defer again.Release()
	must(t, again.writeTo(new(sink)))
}

// TestMappingLeavesRoom: the mapping of an open database is far larger than its file,
// even if the file is larger than usual.
func TestMappingLeavesRoom(t *testing.T) {
	if boltfile.DefaultMapping() < boltfile.RoomyMapping {
		testenv.Unavailable(t, "a 64-bit Unix without ulimit -v")
	}
	path := t.TempDir()
	d := openDir(t, path)
	if d.image.mapping < boltfile.RoomyMapping {
		t.Errorf("%d bytes are mapped", d.image.mapping)
	}
	if runtime.GOOS != "linux" {
		return
	}
	check := func(dir, name string) {
		t.Helper()
		if got := int64(storetest.Mapped(t, filepath.Join(filepath.Base(filepath.Dir(dir)), filepath.Base(dir), name), "Size:")) << 10; got < boltfile.RoomyMapping {
			t.Errorf("the kernel has mapped %d bytes of %s", got, name)
		}
	}
	check(path, logName)
	check(path, imageName)
	withFollower(t, func(_ *testing.T, f *scriptedFollower) {
		f.install(1)
		check(f.path, imageName)
	})
}

// TestSizeIsKnownAtTheStart: the size of state.db decides whether there is room for a
// backup, and when the log is cut. So it must be known before the first write.
func TestSizeIsKnownAtTheStart(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 300)
	must(t, s.machine.flush())
	before := s.image.size.Load()
	must(t, s.Close())
	s = openSingle(t, path)
	if got := s.image.size.Load(); got < before || before == 0 {
		t.Errorf("state.db had %d bytes, after a restart it is said to have %d", before, got)
	}
	m := newMachine(t)
	snapshot, err := s.machine.snapshot(new(imageReader))
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.writeTo(&stream))
	must(t, m.restoreSnapshot(&stream, 0))
	if got := m.image.size.Load(); got < snapshot.header.Length {
		t.Errorf("an installed snapshot of %d bytes is said to have %d", snapshot.header.Length, got)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
