package boltfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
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
	// CatchUpBytes bounds one transaction of a round. A round that fits into one is the last.
	CatchUpBytes = 8 << 20
)

// ErrOvertaken ends a compaction that can be tried again later.
var ErrOvertaken = errors.New("the database changed too much while it was compacted")

// Compaction replaces one database with a packed copy. The owner of the database calls CopyFrom,
// OpenCopy, CatchUp and Replace in that order, and Close in any case.
type Compaction struct {
	Op          string // for the watchdog and the failpoints
	Path        string // of the database
	Interrupted func() error
	CheckSpace  func(bytes uint64) error
	Visit       boltpages.Visitor // verifies the copy, with Finish
	Finish      func() error

	// DB is the copy, from OpenCopy on. After Replace the owner takes it, and leaves nil or the
	// replaced database for Close.
	DB      *bolt.DB
	Mapping int64 // size of the memory mapping of the copy, in bytes

	dir   *os.File // opened early, so that a lack of descriptors cannot fail the last step
	spool string   // "" before it is created and after it is renamed
}

// CopyFrom is the first step.
func (c *Compaction) CopyFrom(tx *bolt.Tx) (err error) {
	if c.dir, err = os.Open(filepath.Dir(c.Path)); err != nil {
		return err
	}
	packed, err := Pack(tx, c.Interrupted)
	if err != nil {
		return err
	}
	if err := c.CheckSpace(packed.Size()); err != nil {
		return err
	}
	f, err := durable.NewSpool(c.dir.Name())
	if err != nil {
		return err
	}
	c.spool = f.Name()
	_, err = packed.WriteTo(&syncingWriter{file: f.File})
	if err := errors.Join(err, f.Sync(), f.File.Close()); err != nil {
		return err
	}
	failpoint.At(c.Op, "copied")
	return nil
}

// OpenCopy verifies the copy and opens it. Its transactions are not synced until Replace.
func (c *Compaction) OpenCopy() (err error) {
	visit := func(bucket string, key, value []byte) error {
		if err := c.Interrupted(); err != nil {
			return err
		}
		return c.Visit(bucket, key, value)
	}
	if err := Verify(c.spool, visit, c.Finish); err != nil {
		return fmt.Errorf("verify the copy: %w", err)
	}
	if c.DB, c.Mapping, err = OpenGrowable(c.spool); err == nil {
		c.DB.NoSync = true
	}
	return err
}

// CatchUp is the second step. round returns about how many bytes it has written.
func (c *Compaction) CatchUp(round func() (bytes int, err error)) error {
	for range maxCatchUpRounds {
		bytes, err := round()
		if err == nil {
			err = c.DB.Sync()
		}
		if err != nil || bytes < CatchUpBytes {
			return err
		}
	}
	return ErrOvertaken
}

// Replace is the last step; the caller holds the database's write lock. run is a method of the
// watchdog. Up to the rename a failure concerns only the copy, and the node continues.
func (c *Compaction) Replace(run func(op string, f func() error) error, round func() (int, error)) error {
	var abandoned error
	err := run(c.Op, func() error {
		if _, abandoned = round(); abandoned == nil {
			abandoned = c.DB.Sync()
		}
		if abandoned != nil {
			return nil
		}
		failpoint.At(c.Op, "synced")
		switch err := os.Rename(c.spool, c.Path); {
		case errors.Is(err, syscall.EIO): // the only error after which either file may have the name
			return err
		case err != nil:
			abandoned = err
			return nil
		}
		c.spool, c.DB.NoSync = "", !failpoint.SyncsWrites()
		failpoint.At(c.Op, "renamed")
		return c.dir.Sync()
	})
	return errors.Join(abandoned, err)
}

// Close closes c.DB, which is the copy or the database that it has replaced, and removes the spool.
func (c *Compaction) Close() error {
	var errs []error
	if c.DB != nil {
		errs = append(errs, c.DB.Close())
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
