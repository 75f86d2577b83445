package statedb

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
	"github.com/rollcall/rollcall/registry/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newDB returns an empty state DB.
func newDB(t testing.TB) *DB {
	t.Helper()
	dir := t.TempDir()
	owner := format.FileOwner{Node: "n1", Incarnation: "0123456789abcdef"}
	must(t, Create(dir, owner))

	db, err := Open(filepath.Join(dir, FileName), format.StateHead{FileOwner: owner}, watchdog.New())
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// captureOfBody returns a capture with one record, whose key is revision(index).
func captureOfBody(index uint64, size int) *Capture {
	c := &Capture{Index: index}
	c.Add(record.KindBody, revision(index), make([]byte, size))
	return c
}

func enqueueSnapshot(db *DB, index uint64) *Snapshot {
	s := db.NewSnapshot()
	db.Enqueue(&Capture{Index: index, Snapshot: s})
	return s
}

func TestDamagedRecordIsFatal(t *testing.T) {
	db := newDB(t)
	db.Enqueue(captureOfBody(1, 100))
	must(t, db.Flush())
	must(t, db.file.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(format.KindBucket(record.KindBody)))
		key, stored := b.Cursor().First()
		stored = bytes.Clone(stored)
		stored[0] ^= 1
		return b.Put(key, stored)
	}))

	var fatal error
	db.disk.OnFatal = func(err error) { fatal = err }
	_, err := db.Record(record.KindBody, revision(1))
	if !errors.Is(err, format.ErrCorrupt) || !errors.Is(fatal, watchdog.ErrDisk) {
		t.Fatalf("got %v and the fatal error %v, want %v and %v", err, fatal, format.ErrCorrupt, watchdog.ErrDisk)
	}
}

func TestCompactedFileIsSynced(t *testing.T) {
	db := newDB(t)
	db.Enqueue(captureOfBody(1, 100))
	must(t, db.Flush())
	must(t, db.Compact(t.Context(), func(uint64) error { return nil }))

	if db.file.NoSync {
		t.Error("the compacted state.db is not synced")
	}
}

func TestOpenRemembersItsRoomyMapping(t *testing.T) {
	if boltfile.DefaultMapping() < boltfile.RoomyMapping {
		testenv.Unavailable(t, "a 64-bit Unix without ulimit -v")
	}
	if got := newDB(t).mapping; got < boltfile.RoomyMapping {
		t.Errorf("got a mapping of %d bytes, want at least %d", got, int64(boltfile.RoomyMapping))
	}
}
