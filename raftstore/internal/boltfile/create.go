package boltfile

import (
	"errors"
	"io/fs"
	"os"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// Create creates a database with a head record and one empty bucket, unless the file
// exists.
func Create(path string, head []byte, bucket string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	temp := path + durable.TempSuffix
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	db, err := Open(temp, 0)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bolt.Tx) error { return initDB(tx, head, bucket) })
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	failpoint.At("database", "made")
	return durable.Rename(temp, path)
}

func initDB(tx *bolt.Tx, head []byte, bucket string) error {
	b, err := tx.CreateBucket([]byte(format.HeadBucket))
	if err != nil {
		return err
	}
	if err := b.Put(format.HeadKey, head); err != nil {
		return err
	}
	_, err = tx.CreateBucket([]byte(bucket))
	return err
}
