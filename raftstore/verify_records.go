package raftstore

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// logCheck verifies the records of raft.db, and collects what is needed to open it.
type logCheck struct {
	owner    fileOwner
	snapshot uint64 // index of the newest snapshot

	found           bool
	head            logHead
	next            uint64 // index of the next entry
	record          []byte // the pieces of the next entry so far
	pieces          uint32 // number of these pieces
	count           uint64
	bytes           uint64 // size of the records after the snapshot
	snapshotTerm    uint64 // term of the entry at the index snapshot; 0 if the log does not have it
	internalEntries map[uint64]struct{}
	journaled       [][]byte // the records of the entries in the journal
}

func (c *logCheck) visit(bucket string, key, value []byte) (err error) {
	switch bucket {
	case headBucket:
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, decodeLogHead)
		c.next = c.head.first
		return err
	case logBucket:
		return c.visitPiece(key, value)
	}
	return fmt.Errorf("unknown bucket %q", bucket)
}

// visitPiece verifies the next piece of an entry.
func (c *logCheck) visitPiece(key, piece []byte) error {
	if !c.isNextPiece(key) {
		return fmt.Errorf("entry %d of %d to %d is missing or incomplete", c.next, c.head.first, c.head.last)
	}
	c.record = append(c.record, piece...)
	c.pieces++
	if len(piece) == logPiece {
		return nil
	}
	err := c.visitRecord(c.record)
	c.record, c.pieces = c.record[:0], 0
	return err
}

// isNextPiece says whether the key is that of the next piece.
func (c *logCheck) isNextPiece(key []byte) bool {
	return c.next <= c.head.last && bytes.Equal(key, pieceKey(c.next, c.pieces))
}

// visitRecord verifies the complete record of the next entry.
func (c *logCheck) visitRecord(record []byte) error {
	l, err := decodeLog(c.next, record)
	if err != nil {
		return err
	}
	if l.Type == raft.LogNoop || l.Type == raft.LogBarrier {
		c.internalEntries[c.next] = struct{}{}
	}
	if c.next == c.snapshot {
		c.snapshotTerm = l.Term
	}
	if c.next > c.snapshot {
		c.bytes += uint64(len(record))
	}
	c.next++
	c.count++
	return nil
}

func (c *logCheck) finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.pieces > 0:
		return fmt.Errorf("the end of entry %d is missing", c.next)
	case c.head.last > 0 && c.count != c.head.last-c.head.first+1:
		return fmt.Errorf("the last entries are missing: there are only %d of entries %d to %d", c.count, c.head.first, c.head.last)
	}
	return nil
}

// isSuperseded says whether the snapshot replaces the whole log.
func (c *logCheck) isSuperseded(s raft.SnapshotMeta) bool {
	if s.Index == 0 || c.head.last == 0 {
		return false
	}
	return c.head.last < s.Index || (c.snapshotTerm != 0 && c.snapshotTerm != s.Term)
}

// currentTerm returns Raft's current term.
func (c *logCheck) currentTerm() uint64 {
	s := logStore{head: c.head}
	term, _ := s.GetUint64([]byte(keyCurrentTerm))
	return term
}

// imageCheck verifies the records of state.db, and collects what is needed to open it.
type imageCheck struct {
	owner   fileOwner
	foreign bool // the file comes from a snapshot, so that another node may own it

	found  bool
	head   imageHead
	count  uint64
	sum    uint64
	chunks uint64
}

func (c *imageCheck) visit(bucket string, key, value []byte) (err error) {
	if bucket == headBucket {
		decode := decodeImageHead
		if c.foreign {
			decode = func(b []byte) (imageHead, error) {
				h, err := decodeImageHead(b)
				h.fileOwner = c.owner
				return h, err
			}
		}
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, decode)
		return err
	}
	if bucket == renewalsBucket {
		return c.visitChunk(key, value)
	}
	return c.visitRecord(bucket, key, value)
}

func (c *imageCheck) visitChunk(key, value []byte) error {
	if !bytes.Equal(key, chunkKey(c.chunks)) {
		return fmt.Errorf("chunk %d of the packed renewals is missing", c.chunks)
	}
	_, err := decodeChunk(c.chunks, c.head.generation, value)
	c.chunks++
	return err
}

func (c *imageCheck) visitRecord(bucket string, key, value []byte) error {
	kind, ok := parseKind(bucket)
	if !ok {
		return fmt.Errorf("unknown bucket %q", bucket)
	}
	c.count++
	c.sum += recordHash(kind, key, value)
	_, err := decodeRecord(kind, key, value)
	return err
}

func (c *imageCheck) finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.count != c.head.count || c.sum != c.head.sum:
		return fmt.Errorf("records are missing or changed: there are %d, and the head counts %d", c.count, c.head.count)
	case c.chunks != c.head.chunks:
		return fmt.Errorf("packed renewals are missing: there are %d of %d chunks", c.chunks, c.head.chunks)
	}
	return nil
}

// decodeOwnedHead decodes the head of a file, and checks that it is the only one and
// that this node owns the file.
func decodeOwnedHead[H interface{ owner() fileOwner }](key, value []byte, found bool, own fileOwner, decode func([]byte) (H, error)) (bool, H, error) {
	h, err := decode(value)
	switch {
	case err != nil:
		return false, h, err
	case found || !bytes.Equal(key, headKey):
		return false, h, errors.New("there is more than one head record")
	case h.owner() != own:
		m := h.owner()
		return false, h, fmt.Errorf("foreign: it belongs to node %s/%s, not to %s/%s", m.node, m.incarnation, own.node, own.incarnation)
	}
	return true, h, nil
}
