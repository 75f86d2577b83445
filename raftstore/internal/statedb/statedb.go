// Package statedb keeps the records of the registry in state.db, a bbolt file.
//
// The state machine collects its changes in a [Capture], and queues it with [DB.Enqueue]. [DB.Flush]
// writes the queue. A [Snapshot] streams the file as of one capture, and a [Replacement] puts the
// file from such a stream in the place of the present one. A [Check] verifies a file before it is
// opened.
//
// The package does not decide when to flush or compact, and does not interpret values.
package statedb

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// FileName is the name of the state DB in a data directory.
const FileName = "state.db"

// DB is an open state DB, with the captures that wait to be written to it.
type DB struct {
	path  string
	disk  *watchdog.Watchdog
	owner format.FileOwner

	// writeLock is held while the file is written or replaced. It guards file, mapping,
	// head and changed.
	writeLock sync.Mutex
	file      *bolt.DB
	mapping   int64 // size of the memory mapping when the file was opened, in bytes
	head      format.StateHead
	changed   changedRecords // nil unless a compaction is running
	// swapLock is held, in addition, while a new file and its replica replace the
	// present ones. So readers do not wait for writers. A reader that found a record's
	// name in the old replica reads the old file, or finds the new replica in place as
	// well.
	swapLock sync.RWMutex
	// closingFiles counts the replaced files that still have readers. Each is closed
	// when its last reader ends, and Close waits for them.
	closingFiles sync.WaitGroup
	// index and count are copies of head.Index and head.Count for readers without the
	// lock, and size and live are the file's usage.
	index, count, size, live atomic.Uint64

	openCopies  openCopies
	copyTimeout time.Duration // the constant copyTimeout, unless a test changes it

	queue     captureQueue
	maxPlaces int // that one transaction changes; see batchLen
}

// Create creates an empty state DB in a data directory, unless there is one.
func Create(dir string, owner format.FileOwner) error {
	head := format.StateHead{FileOwner: owner}
	return boltfile.Create(filepath.Join(dir, FileName), head.Encode(), format.RenewalsBucket)
}

// Open opens a file that a Check has verified, with the head that the Check has found.
func Open(path string, head format.StateHead, disk *watchdog.Watchdog) (*DB, error) {
	file, mapping, err := boltfile.OpenGrowable(path)
	if err != nil {
		return nil, err
	}

	db := &DB{
		path:        path,
		disk:        disk,
		owner:       head.FileOwner,
		file:        file,
		mapping:     mapping,
		copyTimeout: copyTimeout,
	}
	db.setHead(head)
	db.measure()
	return db, nil
}

// Clone copies the file to path, and opens the copy. Nothing may use db meanwhile.
func (db *DB) Clone(path string) (*DB, error) {
	err := db.file.View(func(tx *bolt.Tx) error { return tx.CopyFile(path, 0o600) })
	if err != nil {
		return nil, err
	}
	return Open(path, db.head, db.disk)
}

func (db *DB) setHead(h format.StateHead) {
	db.head = h
	db.index.Store(h.Index)
	db.count.Store(h.Count)
}

// measure updates size and live. The caller holds writeLock.
func (db *DB) measure() {
	_ = db.file.View(func(tx *bolt.Tx) error { // fails only if the file is closed
		u := boltfile.UsageOf(tx)
		db.size.Store(u.Size)
		db.live.Store(u.Live)
		return nil
	})
}

// Usage returns the size of the file and of its records, as of the last write.
func (db *DB) Usage() boltfile.Usage {
	return boltfile.Usage{Size: db.size.Load(), Live: db.live.Load()}
}

// Index returns the index up to which the file has all changes except renewals.
func (db *DB) Index() uint64 { return db.index.Load() }

// Records returns the number of records in the file.
func (db *DB) Records() uint64 { return db.count.Load() }

// useFile replaces the open database after another file has taken its name. The old file is closed
// when its last reader ends. That may be a backup, and nothing here waits for it. The caller holds
// writeLock and swapLock.
func (db *DB) useFile(file *bolt.DB, mapping int64) {
	old := db.file
	db.closingFiles.Go(func() {
		for old.Stats().OpenTxN > 0 { // Close would wait on a mutex, which stops the clock of a synctest bubble
			time.Sleep(20 * time.Millisecond)
		}
		_ = old.Close() // the file was replaced
	})

	db.file = file
	db.mapping = mapping
	db.measure()
}

// Enqueue queues captures for the next flush.
func (db *DB) Enqueue(captures ...*Capture) { db.queue.push(captures...) }

// QueuedBytes returns the size of the captures that wait for a flush.
func (db *DB) QueuedBytes() int { return db.queue.size() }

// QueuedPartBytes is QueuedBytes for only the captures with IsPart.
func (db *DB) QueuedPartBytes() int { return db.queue.sizeOfParts() }

// UnwrittenBytes is QueuedBytes with the captures that are being written.
func (db *DB) UnwrittenBytes() uint64 { return db.queue.unwritten() }

// Flush writes all queued captures, and returns when they are on disk. One transaction writes as
// many of them as batchLen allows. After an error the unwritten captures stay in the queue.
func (db *DB) Flush() error {
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	for {
		batch := db.queue.takeBatch(db.maxPlaces)
		if len(batch) == 0 {
			return nil
		}

		err := db.writeBatch(batch)
		db.queue.finishBatch(err)
		if err != nil {
			return fmt.Errorf("write %s: %w", FileName, err)
		}

		if s := batch[len(batch)-1].Snapshot; s != nil {
			s.reader.beginRead(db.file, &db.openCopies)
		}
	}
}

// writeBatch writes captures in one transaction. The name of its operation is a label of a
// metric, and a part of the names of failpoints.
func (db *DB) writeBatch(batch []*Capture) error {
	head := db.head
	err := db.disk.WriteInBackground("image write", func() error {
		return db.update(func(tx *bolt.Tx) error {
			w := writer{tx: tx, head: &head}
			if err := w.writeCaptures(batch...); err != nil {
				return err
			}
			failpoint.At("image write", "inside")
			return w.writeHead()
		})
	})
	if err != nil {
		return err
	}

	db.noteChanges(batch, head)
	db.setHead(head)
	db.measure()
	return nil
}

// Dir returns the directory of the file.
func (db *DB) Dir() string { return filepath.Dir(db.path) }

// Unmap releases the memory of the pages that were read.
func (db *DB) Unmap() error {
	tx, err := db.beginRead()
	if err != nil {
		return err
	}
	return errors.Join(boltfile.Unmap(tx), tx.Rollback())
}

// Close closes the file, and waits for the readers of replaced files. It does not flush.
func (db *DB) Close() error {
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	defer db.closingFiles.Wait()
	return db.file.Close()
}

// Covers reports whether the file has all changes up to index, including the renewals.
func (db *DB) Covers(index uint64) bool {
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	return index <= min(db.head.Index, db.head.Renewals)
}
