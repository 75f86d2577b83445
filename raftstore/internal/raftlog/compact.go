package raftlog

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// compaction is a compaction of raft.db. It follows appends and changes of the head, and gives
// up if entries are deleted meanwhile. The head is copied unchanged, so the journal continues the
// copy as it continued the original.
type compaction struct {
	boltfile.Compaction
	log *Store
}

// Compact replaces raft.db with a packed copy. Only one call may run at a time.
func (s *Store) Compact(ctx context.Context, checkSpace func(bytes uint64) error) (err error) {
	check := NewCheck(s.Head().FileOwner, 0)
	c := &compaction{log: s, Compaction: boltfile.Compaction{
		Op: "compact log", Path: filepath.Join(s.dir, FileName), Interrupted: ctx.Err, CheckSpace: checkSpace, Visit: check.Visit, Finish: check.Finish,
	}}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := s.view(c.CopyFrom); err != nil {
		return err
	}
	if err := c.OpenCopy(); err != nil {
		return err
	}
	if err := c.CatchUp(c.copyAppended); err != nil {
		return err
	}
	return c.swap()
}

// copyAppended brings the copy up to date.
func (c *compaction) copyAppended() (size int, err error) {
	err = c.log.view(func(from *bolt.Tx) error {
		for more := true; more; {
			err := c.DB.Update(func(to *bolt.Tx) error {
				n, err := appendMissing(from, to)
				size, more = size+n, n >= boltfile.CatchUpBytes
				return errors.Join(err, c.Interrupted())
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
// boltfile.CatchUpBytes.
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
		return 0, boltfile.ErrOvertaken
	}
	var records [][]byte
	for i := copied.Last + 1; i <= head.Last && size < boltfile.CatchUpBytes; i++ {
		record := format.GetLog(source, i)
		records, size = append(records, record), size+len(record)
	}
	if err := putLogs(to, copied.Last+1, records); err != nil {
		return 0, err
	}
	head.Last = copied.Last + uint64(len(records))
	return size, to.Bucket([]byte(format.HeadBucket)).Put(format.HeadKey, head.Encode())
}

// swap puts the copy in the place of raft.db, and leaves the old file for Close.
func (c *compaction) swap() error {
	s := c.log
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	if err := c.Replace(s.disk.Write, c.copyAppended); err != nil {
		return err
	}
	s.swapLock.Lock()
	defer s.swapLock.Unlock()
	s.db, c.DB = c.DB, s.db
	return nil
}
