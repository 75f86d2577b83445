package statedb

import (
	"bytes"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/registry/record"
)

// Record returns the newest value of a record, or nil if there is none. It looks in the queue first,
// and then in the file. Records move in the same order, so that none is missed on its way. The
// caller must not change the value.
func (db *DB) Record(kind record.Kind, key []byte) ([]byte, error) {
	if value, known := db.queue.findRecord(kind, key); known {
		return value, nil
	}
	return db.readRecord(kind, key)
}

// readRecord reads one record from the file.
func (db *DB) readRecord(kind record.Kind, key []byte) (value []byte, err error) {
	tx, err := db.beginRead()
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()

	err = db.disk.ReadInBackground("image read", func() error {
		return boltfile.CatchPanic(func() error {
			value, err = readRecordTx(tx, kind, key)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", FileName, err)
	}
	return value, nil
}

// beginRead begins a read transaction on the present file.
func (db *DB) beginRead() (*bolt.Tx, error) {
	db.swapLock.RLock()
	defer db.swapLock.RUnlock()
	tx, err := db.file.Begin(false)
	if errors.Is(err, berrors.ErrDatabaseNotOpen) {
		return nil, raftfix.ErrClosed
	}
	return tx, err
}

// readRecordTx returns a copy of a record, nil if there is none.
func readRecordTx(tx *bolt.Tx, kind record.Kind, key []byte) ([]byte, error) {
	b := tx.Bucket([]byte(format.KindBucket(kind)))
	if b == nil {
		return nil, nil
	}
	stored := b.Get(key)
	if stored == nil {
		return nil, nil
	}
	value, err := format.DecodeRecord(kind, key, stored)
	return bytes.Clone(value), err
}
