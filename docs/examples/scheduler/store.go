package main

import (
	"errors"
	"time"

	"go.etcd.io/bbolt"
)

var errStale = errors.New("a leader with a newer epoch has written to the store")

// store is the path of a file that stands in for your database.
type store string

// recordRun writes the time of a run, unless a higher epoch has written before. The check and
// the write share a transaction. docs/guides/locks.md has the same in SQL.
func (s store) recordRun(epoch uint64) error {
	db, err := bbolt.Open(string(s), 0o600, &bbolt.Options{Timeout: 10 * time.Second})
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		jobs, err := tx.CreateBucketIfNotExists([]byte("jobs"))
		if err != nil {
			return err
		}
		if epoch < jobs.Sequence() { // the bucket's counter holds the highest epoch
			return errStale
		}
		return errors.Join(jobs.SetSequence(epoch), jobs.Put([]byte("ran"), []byte(time.Now().Format(time.RFC3339))))
	})
	return errors.Join(err, db.Close())
}
