package statedb

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
)

// TestGrowthEndsACopy: when state.db needs a larger mapping, the write waits neither
// for a slow copy nor for one that has not begun.
func TestGrowthEndsACopy(t *testing.T) {
	for _, begun := range []bool{true, false} {
		t.Run(fmt.Sprintf("begun=%v", begun), func(t *testing.T) { growAmidACopy(t, begun) })
	}
}

func growAmidACopy(t *testing.T, begun bool) {
	db := newDB(t)
	db.Enqueue(captureOfBody(1, 100))
	must(t, db.Flush())
	must(t, db.file.Close())
	file, err := boltfile.Open(db.path, 0)
	must(t, err)
	db.file = file
	db.mapping = 0
	db.copyTimeout = 0

	snapshot := enqueueSnapshot(db, 1)
	must(t, db.Flush())
	copied, writing := make(chan error, 1), make(chan struct{})
	var once sync.Once
	start := func() {
		copied <- snapshot.Stream(writerFunc(func(p []byte) (int, error) { // a disk that accepts nothing until the copy has to end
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

	for i := range uint64(20) {
		db.Enqueue(captureOfBody(i+2, 60_000))
	}
	must(t, db.Flush())
	if !begun {
		start()
	}
	if err := <-copied; !errors.Is(err, ErrOutgrown) {
		t.Errorf("got %v from the copy, want %v", err, ErrOutgrown)
	}

	again := enqueueSnapshot(db, 21)
	defer again.Release()
	must(t, again.Stream(io.Discard))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// TestReleasedSnapshotHoldsNothing: Raft may release a snapshot that it has not written.
func TestReleasedSnapshotHoldsNothing(t *testing.T) {
	db := newDB(t)
	enqueueSnapshot(db, 1).Release()
	must(t, db.Flush())

	if n := db.file.Stats().OpenTxN; n != 0 {
		t.Fatalf("got %d readers, want none", n)
	}
}
