package raftstore

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// imageCheck verifies the records of state.db, and collects what is needed to open it.
type imageCheck struct {
	owner   format.FileOwner
	foreign bool // the file comes from a snapshot, so that another node may own it

	found  bool
	head   format.StateHead
	count  uint64
	sum    uint64
	chunks uint64
}

func (c *imageCheck) visit(bucket string, key, value []byte) (err error) {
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

func (c *imageCheck) visitChunk(key, value []byte) error {
	if !bytes.Equal(key, format.ChunkKey(c.chunks)) {
		return fmt.Errorf("chunk %d of the lease renewals is missing", c.chunks)
	}
	_, err := format.DecodeChunk(c.chunks, c.head.Generation, value)
	c.chunks++
	return err
}

func (c *imageCheck) visitRecord(bucket string, key, value []byte) error {
	kind, ok := format.ParseKind(bucket)
	if !ok {
		return fmt.Errorf("unknown bucket %q", bucket)
	}
	c.count++
	c.sum += format.RecordHash(kind, key, value)
	_, err := format.DecodeRecord(kind, key, value)
	return err
}

func (c *imageCheck) finish() error {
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
