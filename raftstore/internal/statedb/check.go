package statedb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// Check verifies the records of state.db, and collects what is needed to open it.
type Check struct {
	owner   format.FileOwner
	foreign bool // the file comes from a snapshot, so that another node may own it

	found  bool
	head   format.StateHead
	count  uint64
	sum    uint64
	chunks uint64
}

// NewCheck returns a check for the file of a node.
func NewCheck(owner format.FileOwner) *Check { return &Check{owner: owner} }

// Head returns the head record. It is verified after Finish.
func (c *Check) Head() format.StateHead { return c.head }

// Visit verifies the next record. It is a boltpages.Visitor.
func (c *Check) Visit(bucket string, key, value []byte) (err error) {
	if bucket == format.HeadBucket {
		decode := format.DecodeStateHead
		if c.foreign {
			decode = func(b []byte) (format.StateHead, error) {
				h, err := format.DecodeStateHead(b)
				h.FileOwner = c.owner
				return h, err
			}
		}
		c.found, c.head, err = format.DecodeOwnedHead(key, value, c.found, c.owner, decode)
		return err
	}
	if bucket == format.RenewalsBucket {
		return c.visitChunk(key, value)
	}
	return c.visitRecord(bucket, key, value)
}

func (c *Check) visitChunk(key, value []byte) error {
	if !bytes.Equal(key, format.ChunkKey(c.chunks)) {
		return fmt.Errorf("chunk %d of the lease renewals is missing", c.chunks)
	}
	_, err := format.DecodeChunk(c.chunks, c.head.Generation, value)
	c.chunks++
	return err
}

func (c *Check) visitRecord(bucket string, key, value []byte) error {
	kind, ok := format.ParseKind(bucket)
	if !ok {
		return fmt.Errorf("unknown bucket %q", bucket)
	}
	c.count++
	c.sum += format.RecordHash(kind, key, value)
	_, err := format.DecodeRecord(kind, key, value)
	return err
}

// Finish verifies that the visited records are those that the head record describes.
func (c *Check) Finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.count != c.head.Count || c.sum != c.head.Sum:
		return fmt.Errorf("records are missing or changed: there are %d, and the head record says %d", c.count, c.head.Count)
	case c.chunks != c.head.Chunks:
		return fmt.Errorf("lease renewals are missing: there are %d of %d chunks", c.chunks, c.head.Chunks)
	}
	return nil
}

// VerifyCopy verifies each page and record of the state DB in a snapshot or backup of any node.
func VerifyCopy(ctx context.Context, f io.ReaderAt, size int64) error {
	check := &Check{foreign: true}
	err := boltpages.Verify(f, size, func(bucket string, key, value []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return check.Visit(bucket, key, value)
	})
	if err != nil {
		return err
	}
	return check.Finish()
}
