package statedb

import (
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
)

// ErrReplaced is the error of a snapshot or compaction whose file was replaced meanwhile.
var ErrReplaced = errors.New("a snapshot or a restore has replaced the state; try again")

// Replacement is a received and verified state DB that is to replace the present one. The caller
// loads it, adopts it, and passes it to DB.Replace; or closes it.
type Replacement struct {
	path    string
	file    *bolt.DB
	mapping int64 // see DB.mapping
	head    format.StateHead
}

// OpenReplacement verifies and opens a received file. h is the header of its stream, and minIndex
// the index of the snapshot, if the header has a lower one.
//
// The watchdog does not time this work, because the time to read the whole file has no useful limit.
func (db *DB) OpenReplacement(path string, h format.FrameHeader, minIndex uint64) (*Replacement, error) {
	check := &Check{owner: db.owner, foreign: true}
	if err := boltfile.Verify(path, check.Visit, check.Finish); err != nil {
		return nil, err
	}

	head := check.head
	head.Index = max(head.Index, h.Index, minIndex)
	head.Renewals = max(head.Renewals, minIndex)

	file, mapping, err := boltfile.OpenGrowable(path) // also reads every page
	if err != nil {
		return nil, err
	}
	return &Replacement{path: path, file: file, mapping: mapping, head: head}, nil
}

// Load loads all records into an empty replica. It does not change the file.
func (r *Replacement) Load(replica *registry.Replica, admit Admit) error {
	return load(r.file, replica, admit)
}

// Adopt makes this node the owner of the file. If restart is not nil, Adopt also writes it, and
// its index replaces that of the file, which may be higher.
func (r *Replacement) Adopt(restart *Capture) error {
	return r.file.Update(func(tx *bolt.Tx) error {
		w := writer{tx: tx, head: &r.head}
		if restart != nil {
			r.head.Index = restart.Index
			if err := w.writeCaptures(restart); err != nil {
				return err
			}
		}
		return w.writeHead()
	})
}

// Close closes the file, and does not remove it.
func (r *Replacement) Close() error { return r.file.Close() }

// Replace durably puts next in the place of the present file, and drops the queued captures. Then it
// calls onReplaced, before anybody can read the new file. After an error next is closed.
func (db *DB) Replace(next *Replacement, onReplaced func()) error {
	failpoint.At("install snapshot", "adopted")
	err := db.disk.WriteInBackground("install snapshot", func() error { return db.swapFile(next, onReplaced) })
	if err != nil {
		return errors.Join(fmt.Errorf("install snapshot: %w", err), next.Close())
	}
	return nil
}

func (db *DB) swapFile(next *Replacement, onReplaced func()) error {
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	db.swapLock.Lock()
	defer db.swapLock.Unlock()

	db.queue.clear()
	if err := durable.Rename(next.path, db.path); err != nil {
		return err
	}
	failpoint.At("install snapshot", "inside")

	db.useFile(next.file, next.mapping)
	db.setHead(next.head)
	onReplaced()
	return nil
}
