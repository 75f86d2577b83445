package statedb

import (
	"io"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
)

// Admit is called before each record of a load. Its error ends the load.
type Admit func() error

func admitAll() error { return nil }

// Load loads all records of the file into an empty replica. Queued captures are left out.
func (db *DB) Load(r *registry.Replica) error {
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	return load(db.file, r, admitAll)
}

func load(file *bolt.DB, r *registry.Replica, admit Admit) error {
	return boltfile.CatchPanic(func() error {
		return file.View(func(tx *bolt.Tx) error {
			if err := loadRecords(tx, r, admit); err != nil {
				return err
			}
			if err := loadRenewals(tx, r); err != nil {
				return err
			}
			return r.Loaded()
		})
	})
}

func loadRecords(tx *bolt.Tx, r *registry.Replica, admit Admit) error {
	return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
		kind, ok := format.ParseKind(string(name))
		if !ok {
			return nil
		}
		return b.ForEach(func(key, stored []byte) error {
			if err := admit(); err != nil {
				return err
			}
			value, err := format.DecodeRecord(kind, key, stored)
			if err != nil {
				return err
			}
			return r.Load(kind, key, value)
		})
	})
}

func loadRenewals(tx *bolt.Tx, r *registry.Replica) error {
	head, err := format.DecodeStateHead(tx.Bucket([]byte(format.HeadBucket)).Get(format.HeadKey))
	if err != nil || head.Chunks == 0 {
		return err
	}

	var packed []byte
	chunks := tx.Bucket([]byte(format.RenewalsBucket))
	for i := range head.Chunks {
		data, err := format.DecodeChunk(i, head.Generation, chunks.Get(format.ChunkKey(i)))
		if err != nil {
			return err
		}
		packed = append(packed, data...)
	}
	return r.LoadRenewals(packed)
}

// LoadCopy is VerifyCopy, but also loads the records into an empty replica.
func LoadCopy(f io.ReaderAt, size int64, r *registry.Replica, admit Admit) error {
	check := &Check{foreign: true}
	var renewals []byte
	visit := func(bucket string, key, value []byte) error {
		if err := admit(); err != nil {
			return err
		}
		if err := check.Visit(bucket, key, value); err != nil {
			return err
		}
		if bucket == format.RenewalsBucket {
			data, err := format.DecodeChunk(check.chunks-1, check.head.Generation, value)
			renewals = append(renewals, data...)
			return err
		}
		return loadStoredRecord(r, bucket, key, value)
	}

	if err := boltpages.Verify(f, size, visit); err != nil {
		return err
	}
	if err := check.Finish(); err != nil {
		return err
	}

	if len(renewals) > 0 {
		if err := r.LoadRenewals(renewals); err != nil {
			return err
		}
	}
	return r.Loaded()
}

func loadStoredRecord(r *registry.Replica, bucket string, key, stored []byte) error {
	kind, ok := format.ParseKind(bucket)
	if !ok {
		return nil // the head record
	}
	value, err := format.DecodeRecord(kind, key, stored)
	if err != nil {
		return err
	}
	return r.Load(kind, key, value)
}
