package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/journal"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// Check verifies the records of raft.db and its journal, and collects what New needs.
type Check struct {
	// Head is the head of raft.db. After ReadJournal, its Last includes the journal.
	Head format.LogHead

	owner    format.FileOwner
	snapshot uint64 // index of the newest snapshot

	found           bool
	next            uint64 // index of the next entry
	record          []byte // the pieces of the next entry so far
	pieces          uint32 // number of these pieces
	count           uint64
	bytes           uint64 // size of the records after the snapshot
	snapshotTerm    uint64 // term of the entry at the index snapshot; 0 if the log does not have it
	internalEntries map[uint64]struct{}
	journaled       [][]byte // the records of the entries in the journal
}

// NewCheck returns a check of a node's log. snapshot is the index of its newest snapshot, or 0.
func NewCheck(owner format.FileOwner, snapshot uint64) *Check {
	return &Check{owner: owner, snapshot: snapshot, internalEntries: make(map[uint64]struct{})}
}

// Visit verifies the next record of raft.db. It is a boltpages.Visitor.
func (c *Check) Visit(bucket string, key, value []byte) (err error) {
	switch bucket {
	case format.HeadBucket:
		c.found, c.Head, err = format.DecodeOwnedHead(key, value, c.found, c.owner, format.DecodeLogHead)
		c.next = c.Head.First
		return err
	case logBucket:
		return c.visitPiece(key, value)
	}
	return fmt.Errorf("unknown bucket %q", bucket)
}

// visitPiece verifies the next piece of an entry.
func (c *Check) visitPiece(key, piece []byte) error {
	if !c.isNextPiece(key) {
		return fmt.Errorf("entry %d of %d to %d is missing or incomplete", c.next, c.Head.First, c.Head.Last)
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
func (c *Check) isNextPiece(key []byte) bool {
	return c.next <= c.Head.Last && bytes.Equal(key, format.PieceKey(c.next, c.pieces))
}

// visitRecord verifies the complete record of the next entry.
func (c *Check) visitRecord(record []byte) error {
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

// Finish returns an error if records are missing after the last Visit.
func (c *Check) Finish() error {
	switch {
	case !c.found:
		return errors.New("the head record is missing")
	case c.pieces > 0:
		return fmt.Errorf("the end of entry %d is missing", c.next)
	case c.Head.Last > 0 && c.count != c.Head.Last-c.Head.First+1:
		return fmt.Errorf("the last entries are missing: there are only %d of entries %d to %d", c.count, c.Head.First, c.Head.Last)
	}
	return nil
}

// IsSuperseded says whether the snapshot replaces the whole log.
func (c *Check) IsSuperseded(s raft.SnapshotMeta) bool {
	if s.Index == 0 || c.Head.Last == 0 {
		return false
	}
	return c.Head.Last < s.Index || (c.snapshotTerm != 0 && c.snapshotTerm != s.Term)
}

// CurrentTerm returns Raft's current term.
func (c *Check) CurrentTerm() uint64 {
	s := Store{head: c.Head}
	term, _ := s.GetUint64([]byte(raftfix.KeyCurrentTerm))
	return term
}

// ReadJournal verifies the journal in a data directory, and adds its entries to those of raft.db. The
// head must name a journal. The error wraps journal.ErrNewer if raft.db is older than the journal.
func (c *Check) ReadJournal(dir string) error {
	content, err := os.ReadFile(filepath.Join(dir, JournalName))
	if err != nil {
		return err
	}
	batches, err := journal.Read(content, c.owner.JournalOwner(), c.Head.JournalGeneration())
	for i := 0; err == nil && i < len(batches); i++ {
		err = c.visitBatch(batches[i])
	}
	return err
}

func (c *Check) visitBatch(batch []byte) error {
	for r := format.NewReader(batch); r.Len() > 0; {
		record := r.TakeBytes(r.Uvarint())
		if err := c.visitRecord(record); err != nil {
			return err
		}
		c.journaled = append(c.journaled, record)
		c.Head.Last++
	}
	return nil
}
