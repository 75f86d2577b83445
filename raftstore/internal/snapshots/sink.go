package snapshots

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// createSink begins a snapshot in files, whose directory is dir.
func createSink(files raft.SnapshotStore, dir string, meta raft.SnapshotMeta, trans raft.Transport) (*checkedSink, error) {
	if err := checkDescriptors(dir); err != nil {
		return nil, err
	}
	sink, err := files.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, trans)
	if err != nil {
		return nil, err
	}

	return &checkedSink{
		SnapshotSink: sink,
		check:        format.NewFrameCheck(),
		index:        meta.Index,
		path:         filepath.Join(dir, sink.ID()),
	}, nil
}

// descriptors is how many files are open at once while a snapshot is written.
const descriptors = 4

// checkDescriptors returns an error if the process cannot open the files of a snapshot.
// Each attempt of Raft's would leave a directory behind and log errors with a new name.
func checkDescriptors(dir string) error {
	for range descriptors {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		defer f.Close()
	}
	return nil
}

// checkedSink is the sink of a snapshot. It checks the stream while it is written, so
// that an incomplete or damaged one never becomes the newest snapshot.
type checkedSink struct {
	raft.SnapshotSink
	check  *format.FrameCheck
	index  uint64
	path   string // of the snapshot, after Close
	done   bool
	onKept func() // called when Raft's store has the snapshot; may be nil
}

func (s *checkedSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.check.Write(p[:n])
	failpoint.At("snapshot", "begun")
	return n, err
}

// Close keeps the snapshot if it is complete. Otherwise it cancels it.
func (s *checkedSink) Close() error {
	if s.done {
		return nil
	}
	s.done = true

	h, err := s.check.Finish()
	if err == nil && h.Index > s.index {
		err = fmt.Errorf("%w: it contains entry %d, but should end at entry %d", format.ErrFrame, h.Index, s.index)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("keep snapshot: %w", err), s.SnapshotSink.Cancel())
	}

	failpoint.At("snapshot", "whole")
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	if s.onKept != nil {
		s.onKept()
	}
	failpoint.At("snapshot", "kept")
	return writeMetaChecksum(s.path)
}

func (s *checkedSink) Cancel() error {
	s.done = true
	return s.SnapshotSink.Cancel()
}
