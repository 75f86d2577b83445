package raftstore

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
func (m *image) noteChanges(batch []*capture, head format.StateHead) {
	if m.changed == nil || len(m.changed) > maxChangedRecords {
		return
	}
	var buckets [1 << 8]string
	for _, c := range batch {
		for _, r := range c.records {
			if buckets[r.kind] == "" {
				buckets[r.kind] = format.KindBucket(r.kind)
			}
			m.changed[recordName{buckets[r.kind], string(r.key)}] = struct{}{}
		}
	}
	if head.Generation != m.head.Generation {
		for i := range max(head.Chunks, m.head.Chunks) {
			m.changed[recordName{format.RenewalsBucket, string(format.ChunkKey(i))}] = struct{}{}
		}
	}
	m.changed[recordName{format.HeadBucket, string(format.HeadKey)}] = struct{}{}
}

// imageCompaction is a compaction of state.db.
type imageCompaction struct {
	boltfile.Compaction
	image  *image
	source *bolt.DB // the file that is copied; a snapshot may replace it meanwhile
}

// compact replaces state.db with a packed copy. Only one call may run at a time.
func (m *image) compact(ctx context.Context, checkSpace func(bytes uint64) error) (err error) {
	reader, check := new(imageReader), &imageCheck{owner: m.owner}
	c := &imageCompaction{image: m, Compaction: boltfile.Compaction{
		Op: "compact image", Path: m.path, CheckSpace: checkSpace, Visit: check.visit, Finish: check.finish,
		Interrupted: func() error { return cmp.Or(ctx.Err(), reader.interrupted()) },
	}}
	m.writeLock.Lock()
	c.source, m.changed = m.db, make(changedRecords)
	reader.beginRead(m.db, &m.openCopies)
	m.writeLock.Unlock()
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
	if err := c.CatchUp(func() (int, error) { return c.copyChanged(c.takeChanged(make(changedRecords))) }); err != nil {
		return err
	}
	return c.swap()
}

// takeChanged returns the changed records, and collects further ones in next.
func (c *imageCompaction) takeChanged(next changedRecords) changedRecords {
	c.image.writeLock.Lock()
	defer c.image.writeLock.Unlock()
	changed := c.image.changed
	c.image.changed = next
	return changed
}

// copyChanged brings some records of the copy up to date.
func (c *imageCompaction) copyChanged(changed changedRecords) (bytes int, err error) {
	if len(changed) > maxChangedRecords {
		return 0, boltfile.ErrOvertaken
	}
	for names := slices.SortedFunc(maps.Keys(changed), recordName.compare); len(names) > 0; {
		copied, size, err := c.copySome(names)
		if err != nil {
			return 0, err
		}
		names, bytes = names[copied:], bytes+size
	}
	return bytes, nil
}

// copySome copies the first of some records, up to boltfile.CatchUpBytes, in one transaction.
func (c *imageCompaction) copySome(names []recordName) (copied, bytes int, err error) {
	from, err := c.image.beginRead()
	if err != nil {
		return 0, 0, err
	}
	defer from.Rollback()
	if from.DB() != c.source {
		return 0, 0, errReplaced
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
func (c *imageCompaction) swap() error {
	m := c.image
	m.writeLock.Lock()
	defer m.writeLock.Unlock()
	if m.db != c.source {
		return errReplaced
	}
	if err := c.Replace(m.disk.WriteInBackground, func() (int, error) { return c.copyChanged(m.changed) }); err != nil {
		return err
	}
	m.swapLock.Lock()
	defer m.swapLock.Unlock()
	m.useFile(c.DB, c.Mapping)
	c.DB = nil
	return nil
}
