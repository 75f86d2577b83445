package statedb

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// Snapshot is the state DB as of one capture, for a Raft snapshot or a backup. It implements
// raft.FSMSnapshot. The caller must release it.
type Snapshot struct {
	// Header begins the stream. Stream sets its Length.
	Header format.FrameHeader
	// CheckSpace refuses a copy that is too large for the disk; may be nil.
	CheckSpace func(bytes uint64) error

	db     *DB
	reader reader
}

// NewSnapshot returns a snapshot. The caller must enqueue a capture that has it and the renewals.
func (db *DB) NewSnapshot() *Snapshot { return &Snapshot{db: db} }

// Persist is Stream for Raft.
func (s *Snapshot) Persist(sink raft.SnapshotSink) error { return s.Stream(sink) }

// Stream writes the header and a packed copy of the file. After ErrReplaced or ErrOutgrown the
// caller may try again with a new snapshot.
func (s *Snapshot) Stream(w io.Writer) error {
	// The read transaction begins when its capture has been written.
	if err := s.db.Flush(); err != nil {
		return err
	}
	failpoint.At("snapshot", "drained")

	tx, err := s.reader.startCopy()
	if err != nil {
		return err
	}
	packed, err := boltfile.Pack(tx, s.reader.interrupted)
	if err != nil {
		return err
	}

	s.Header.Length = packed.Size()
	if s.CheckSpace != nil {
		if err := s.CheckSpace(packed.Size()); err != nil {
			return err
		}
	}
	return format.WriteFrame(w, s.Header, packed.WriteTo)
}

// Release ends the read transaction.
func (s *Snapshot) Release() {
	_ = s.reader.release() // a transaction that only reads loses nothing
}
