package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/pages"
)

// bbolt reuses free pages, but never shrinks a file. A compaction returns them to the file system
// while the node serves:
//
//  1. It writes a packed copy of the database to a spool, and syncs and verifies it.
//  2. It adds to the copy what was written meanwhile, in rounds, until little is left.
//  3. With the database's write lock it adds the rest, syncs the copy and renames it.
//
// Only the last step delays writers, by two syncs, like one transaction. A crash leaves one of two
// files with the same records under the database's name; a start removes the spool.
const (
	maxCatchUpRounds = 8
	// catchUpBytes bounds one transaction of a round. A round that fits into one is the last.
	catchUpBytes = 8 << 20
)

// errOvertaken ends a compaction that can be tried again later.
var errOvertaken = errors.New("the database changed too much while it was compacted")

// compaction replaces one database with a packed copy.
type compaction struct {
	op          string // for the watchdog and the failpoints
	path        string // of the database
	interrupted func() error
	checkSpace  func(bytes uint64) error
	visit       pages.Visitor // verifies the copy, with finish
	finish      func() error

	dir     *os.File // opened early, so that a lack of descriptors cannot fail the last step
	spool   string   // "" before it is created and after it is renamed
	db      *bolt.DB // the copy
	mapping int64    // see image.mapping
}

// copyFrom is the first step.
func (c *compaction) copyFrom(tx *bolt.Tx) (err error) {
	if c.dir, err = os.Open(filepath.Dir(c.path)); err != nil {
		return err
	}
	packed, err := boltfile.Pack(tx, c.interrupted)
	if err != nil {
		return err
	}
	if err := c.checkSpace(packed.Size()); err != nil {
		return err
	}
	f, err := newSpool(c.dir.Name())
	if err != nil {
		return err
	}
	c.spool = f.Name()
	_, err = packed.WriteTo(&syncingWriter{file: f.File})
	if err := errors.Join(err, f.Sync(), f.File.Close()); err != nil {
		return err
	}
	failpoint.At(c.op, "copied")
	return nil
}

// openCopy verifies the copy and opens it. Its transactions are not synced until replace.
func (c *compaction) openCopy() (err error) {
	visit := func(bucket string, key, value []byte) error {
		if err := c.interrupted(); err != nil {
			return err
		}
		return c.visit(bucket, key, value)
	}
	if err := boltfile.Verify(c.spool, visit, c.finish); err != nil {
		return fmt.Errorf("verify the copy: %w", err)
	}
	if c.db, c.mapping, err = boltfile.OpenGrowable(c.spool); err == nil {
		c.db.NoSync = true
	}
	return err
}

// catchUp is the second step. round returns about how many bytes it has written.
func (c *compaction) catchUp(round func() (bytes int, err error)) error {
	for range maxCatchUpRounds {
		bytes, err := round()
		if err == nil {
			err = c.db.Sync()
		}
		if err != nil || bytes < catchUpBytes {
			return err
		}
	}
	return errOvertaken
}

// replace is the last step; the caller holds the database's write lock. run is a method of the
// watchdog. Up to the rename a failure concerns only the copy, and the node continues.
func (c *compaction) replace(run func(op string, f func() error) error, round func() (int, error)) error {
	var abandoned error
	err := run(c.op, func() error {
		if _, abandoned = round(); abandoned == nil {
			abandoned = c.db.Sync()
		}
		if abandoned != nil {
			return nil
		}
		failpoint.At(c.op, "synced")
		switch err := os.Rename(c.spool, c.path); {
		case errors.Is(err, syscall.EIO): // the only error after which either file may have the name
			return err
		case err != nil:
			abandoned = err
			return nil
		}
		c.spool, c.db.NoSync = "", !failpoint.SyncsWrites()
		failpoint.At(c.op, "renamed")
		return c.dir.Sync()
	})
	return errors.Join(abandoned, err)
}

// close closes c.db, which is the copy or the database that it has replaced, and removes the spool.
func (c *compaction) close() error {
	var errs []error
	if c.db != nil {
		errs = append(errs, c.db.Close())
	}
	if c.spool != "" {
		if err := os.Remove(c.spool); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	if c.dir != nil {
		errs = append(errs, c.dir.Close())
	}
	return errors.Join(errs...)
}

// syncingWriter syncs a file after every format.CopyPiece. One sync of gigabytes would hold up
// the syncs of the log.
type syncingWriter struct {
	file     *os.File
	unsynced int
}

func (w *syncingWriter) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	if w.unsynced += n; err == nil && w.unsynced >= format.CopyPiece {
		w.unsynced, err = 0, w.file.Sync()
	}
	return n, err
}
