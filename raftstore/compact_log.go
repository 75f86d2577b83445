package raftstore

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// logCompaction is a compaction of raft.db. It follows appends and changes of the head, and gives
// up if entries are deleted meanwhile. The head is copied unchanged, so the journal continues the
// copy as it continued the original.
type logCompaction struct {
	compaction
	log *logStore
}

// compact replaces raft.db with a packed copy. Only one call may run at a time.
func (s *logStore) compact(ctx context.Context, checkSpace func(bytes uint64) error) (err error) {
	check := &logCheck{owner: s.currentHead().FileOwner, internalEntries: make(map[uint64]struct{})}
	c := &logCompaction{log: s, compaction: compaction{
		op: "compact log", path: filepath.Join(s.dir, logName), interrupted: ctx.Err, checkSpace: checkSpace, visit: check.visit, finish: check.finish,
	}}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := s.view(c.copyFrom); err != nil {
		return err
	}
	if err := c.openCopy(); err != nil {
		return err
	}
	if err := c.catchUp(c.copyAppended); err != nil {
		return err
	}
	return c.swap()
}

// copyAppended brings the copy up to date.
func (c *logCompaction) copyAppended() (size int, err error) {
	err = c.log.view(func(from *bolt.Tx) error {
		for more := true; more; {
			err := c.db.Update(func(to *bolt.Tx) error {
				n, err := appendMissing(from, to)
				size, more = size+n, n >= catchUpBytes
				return errors.Join(err, c.interrupted())
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return size, err
}

// appendMissing copies the head, and the entries that follow the last one of the copy, up to
// catchUpBytes.
func appendMissing(from, to *bolt.Tx) (size int, err error) {
	head, err := format.DecodeLogHead(from.Bucket([]byte(format.HeadBucket)).Get(format.HeadKey))
	if err != nil {
		return 0, err
	}
	copied, err := format.DecodeLogHead(to.Bucket([]byte(format.HeadBucket)).Get(format.HeadKey))
	if err != nil {
		return 0, err
	}
	// Raft's logs that agree in one entry agree in all before it.
	source := from.Bucket([]byte(logBucket))
	if head.First != copied.First || !bytes.Equal(format.GetLog(source, copied.Last), format.GetLog(to.Bucket([]byte(logBucket)), copied.Last)) {
		return 0, errOvertaken
	}
	var records [][]byte
	for i := copied.Last + 1; i <= head.Last && size < catchUpBytes; i++ {
		record := format.GetLog(source, i)
		records, size = append(records, record), size+len(record)
	}
	if err := putLogs(to, copied.Last+1, records); err != nil {
		return 0, err
	}
	head.Last = copied.Last + uint64(len(records))
	return size, to.Bucket([]byte(format.HeadBucket)).Put(format.HeadKey, head.Encode())
}

// swap puts the copy in the place of raft.db, and leaves the old file for close.
func (c *logCompaction) swap() error {
	s := c.log
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	if err := c.replace(s.disk.Write, c.copyAppended); err != nil {
		return err
	}
	s.swapLock.Lock()
	defer s.swapLock.Unlock()
	s.db, c.db = c.db, s.db
	return nil
}
