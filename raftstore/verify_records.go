package raftstore

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// logCheck verifies the records of raft.db, and collects what is needed to open it.
type logCheck struct {
	owner    format.FileOwner
	snapshot uint64 // index of the newest snapshot

	found           bool
	head            format.LogHead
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
	case format.HeadBucket:
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, format.DecodeLogHead)
		c.next = c.head.First
		return err
	case logBucket:
		return c.visitPiece(key, value)
	}
	return fmt.Errorf("unknown bucket %q", bucket)
}

// visitPiece verifies the next piece of an entry.
func (c *logCheck) visitPiece(key, piece []byte) error {
	if !c.isNextPiece(key) {
		return fmt.Errorf("entry %d of %d to %d is missing or incomplete", c.next, c.head.First, c.head.Last)
	}
	c.record = append(c.record, piece...)
	c.pieces++
	if len(piece) == format.LogPiece {
		return nil
	}
	err := c.visitRecord(c.record)
	c.record, c.pieces = c.record[:0], 0
	return err
}

// isNextPiece says whether the key is that of the next piece.
func (c *logCheck) isNextPiece(key []byte) bool {
	return c.next <= c.head.Last && bytes.Equal(key, format.PieceKey(c.next, c.pieces))
}

// visitRecord verifies the complete record of the next entry.
func (c *logCheck) visitRecord(record []byte) error {
	l, err := format.DecodeLog(c.next, record)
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
	case c.head.Last > 0 && c.count != c.head.Last-c.head.First+1:
		return fmt.Errorf("the last entries are missing: there are only %d of entries %d to %d", c.count, c.head.First, c.head.Last)
	}
	return nil
}

// isSuperseded says whether the snapshot replaces the whole log.
func (c *logCheck) isSuperseded(s raft.SnapshotMeta) bool {
	if s.Index == 0 || c.head.Last == 0 {
		return false
	}
	return c.head.Last < s.Index || (c.snapshotTerm != 0 && c.snapshotTerm != s.Term)
}

// currentTerm returns Raft's current term.
func (c *logCheck) currentTerm() uint64 {
	s := logStore{head: c.head}
	term, _ := s.GetUint64([]byte(raftfix.KeyCurrentTerm))
	return term
}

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
		c.found, c.head, err = decodeOwnedHead(key, value, c.found, c.owner, decode)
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

// decodeOwnedHead decodes the head of a file, and checks that it is the only one and
// that this node owns the file.
func decodeOwnedHead[H interface{ Owner() format.FileOwner }](key, value []byte, found bool, own format.FileOwner, decode func([]byte) (H, error)) (bool, H, error) {
	h, err := decode(value)
	switch {
	case err != nil:
		return false, h, err
	case found || !bytes.Equal(key, format.HeadKey):
		return false, h, errors.New("there is more than one head record")
	case h.Owner() != own:
		m := h.Owner()
		return false, h, fmt.Errorf("it belongs to node %s/%s, not to %s/%s", m.Node, m.Incarnation, own.Node, own.Incarnation)
	}
	return true, h, nil
}
