package statedb

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// maxChangedRecords bounds the memory of a compaction. It gives up if more records change during
// one round.
const maxChangedRecords = 1 << 20

// recordName names a record of state.db.
type recordName struct{ bucket, key string }

func (n recordName) compare(o recordName) int {
	return cmp.Or(cmp.Compare(n.bucket, o.bucket), cmp.Compare(n.key, o.key))
}

// changedRecords holds the records that were written or deleted since a compaction last read them.
type changedRecords map[recordName]struct{}

// noteChanges records what a batch changes, if a compaction is running. head is the head after the
// batch. The caller holds writeLock.
func (db *DB) noteChanges(batch []*Capture, head format.StateHead) {
	if db.changed == nil || len(db.changed) > maxChangedRecords {
		return
	}

	var buckets [1 << 8]string
	for _, c := range batch {
		for _, r := range c.records {
			if buckets[r.kind] == "" {
				buckets[r.kind] = format.KindBucket(r.kind)
			}
			db.changed[recordName{buckets[r.kind], string(r.key)}] = struct{}{}
		}
	}

	if head.Generation != db.head.Generation {
		for i := range max(head.Chunks, db.head.Chunks) {
			db.changed[recordName{format.RenewalsBucket, string(format.ChunkKey(i))}] = struct{}{}
		}
	}
	db.changed[recordName{format.HeadBucket, string(format.HeadKey)}] = struct{}{}
}

// compaction is a compaction of state.db.
type compaction struct {
	boltfile.Compaction
	db     *DB
	source *bolt.DB // the file that is copied; a snapshot may replace it meanwhile
}

// Compact replaces state.db with a packed copy, unless checkSpace refuses the size of that copy. Only
// one call may run at a time. After ErrReplaced, ErrOutgrown or boltfile.ErrOvertaken the caller may
// try again at once.
func (db *DB) Compact(ctx context.Context, checkSpace func(bytes uint64) error) (err error) {
	reader := new(reader)
	check := NewCheck(db.owner)
	c := &compaction{db: db, Compaction: boltfile.Compaction{
		Op:          "compact image", // a label of a metric, and a part of the names of failpoints
		Path:        db.path,
		CheckSpace:  checkSpace,
		Visit:       check.Visit,
		Finish:      check.Finish,
		Interrupted: func() error { return cmp.Or(ctx.Err(), reader.interrupted()) },
	}}

	db.writeLock.Lock()
	c.source = db.file
	db.changed = make(changedRecords)
	reader.beginRead(db.file, &db.openCopies)
	db.writeLock.Unlock()
	defer func() {
		c.takeChanged(nil)
		err = errors.Join(err, c.Close())
	}()

	tx, err := reader.startCopy()
	if err == nil {
		err = c.CopyFrom(tx)
	}
	if err := errors.Join(err, reader.release()); err != nil {
		return err
	}

	if err := c.OpenCopy(); err != nil {
		return err
	}
	round := func() (int, error) { return c.copyChanged(c.takeChanged(make(changedRecords))) }
	if err := c.CatchUp(round); err != nil {
		return err
	}
	return c.swap()
}

// takeChanged returns the changed records, and collects further ones in next.
func (c *compaction) takeChanged(next changedRecords) changedRecords {
	c.db.writeLock.Lock()
	defer c.db.writeLock.Unlock()
	changed := c.db.changed
	c.db.changed = next
	return changed
}

// copyChanged brings some records of the copy up to date.
func (c *compaction) copyChanged(changed changedRecords) (bytes int, err error) {
	if len(changed) > maxChangedRecords {
		return 0, boltfile.ErrOvertaken
	}
	for names := slices.SortedFunc(maps.Keys(changed), recordName.compare); len(names) > 0; {
		copied, size, err := c.copySome(names)
		if err != nil {
			return 0, err
		}
		names = names[copied:]
		bytes += size
	}
	return bytes, nil
}

// copySome copies the first of some records, up to boltfile.CatchUpBytes, in one transaction.
func (c *compaction) copySome(names []recordName) (copied, bytes int, err error) {
	from, err := c.db.beginRead()
	if err != nil {
		return 0, 0, err
	}
	defer from.Rollback()
	if from.DB() != c.source {
		return 0, 0, ErrReplaced
	}

	err = c.DB.Update(func(to *bolt.Tx) error {
		for ; copied < len(names) && bytes < boltfile.CatchUpBytes; copied++ {
			size, err := copyRecord(from, to, names[copied])
			if err != nil {
				return err
			}
			bytes += size
		}
		return c.Interrupted()
	})
	return copied, bytes, err
}

// copyRecord copies a record, or its absence.
func copyRecord(from, to *bolt.Tx, name recordName) (bytes int, err error) {
	b, err := to.CreateBucketIfNotExists([]byte(name.bucket))
	if err != nil {
		return 0, err
	}
	key := []byte(name.key)
	value := from.Bucket([]byte(name.bucket)).Get(key)
	if value == nil {
		return len(key), b.Delete(key)
	}
	return len(key) + len(value), b.Put(key, value)
}

// swap puts the copy in the place of state.db.
func (c *compaction) swap() error {
	db := c.db
	db.writeLock.Lock()
	defer db.writeLock.Unlock()
	if db.file != c.source {
		return ErrReplaced
	}

	lastRound := func() (int, error) { return c.copyChanged(db.changed) }
	if err := c.Replace(db.disk.WriteInBackground, lastRound); err != nil {
		return err
	}

	db.swapLock.Lock()
	defer db.swapLock.Unlock()
	db.useFile(c.DB, c.Mapping)
	c.DB = nil
	return nil
}
