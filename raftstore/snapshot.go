package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// retainSnapshots is how many snapshots are kept. The log does not continue an older one, and one
// that is being sent stays readable after its removal.
const retainSnapshots = 1

// checkedSnapshots keeps only complete snapshots. So an incomplete or damaged stream
// from another node never becomes the newest snapshot of this one.
type checkedSnapshots struct {
	raft.SnapshotStore
	dir string // the directory of the snapshots
	// receiver has the snapshot that another node sent. It is nil outside of a Store.
	receiver *snapshotReceiver
}

func (s checkedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if sink := s.receiver.takeSink(index, term); sink != nil {
		return sink, nil
	}
	return s.create(version, index, term, configuration, configurationIndex, trans)
}

// Open opens a snapshot for reading, after it was verified.
func (s checkedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if meta, source, err := s.receiver.openReady(id, s.dir); meta != nil || err != nil {
		return meta, source, err
	}
	return s.SnapshotStore.Open(id)
}

// create creates the sink for a new snapshot.
func (s checkedSnapshots) create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (*checkedSink, error) {
	if err := checkDescriptors(s.dir); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return &checkedSink{SnapshotSink: sink, check: format.NewFrameCheck(), index: index, path: filepath.Join(s.dir, sink.ID())}, nil
}

// snapshotDescriptors is how many files are open at once while a snapshot is written.
const snapshotDescriptors = 4

// checkDescriptors returns an error if the process cannot open the files of a snapshot.
// Each attempt of Raft's would leave a directory behind and log errors with a new name.
func checkDescriptors(dir string) error {
	for range snapshotDescriptors {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		defer f.Close()
	}
	return nil
}

// checkedSink is the sink of a snapshot. It checks the stream while it is written.
type checkedSink struct {
	raft.SnapshotSink
	check *format.FrameCheck
	index uint64
	path  string // of the snapshot, after Close
	done  bool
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
	failpoint.At("snapshot", "kept")
	return writeMetaChecksum(s.path)
}

func (s *checkedSink) Cancel() error {
	s.done = true
	return s.SnapshotSink.Cancel()
}

// metaChecksumName is the name of a file beside the meta.json of a snapshot. It holds
// the CRC-32C of meta.json. Raft has a checksum only for the content of the snapshot,
// not for meta.json, which lists the members of the cluster.
const metaChecksumName = "meta.crc"

// writeMetaChecksum writes the checksum of a snapshot that Raft has just finished.
func writeMetaChecksum(snapshot string) error {
	meta, err := os.ReadFile(filepath.Join(snapshot, "meta.json"))
	if err != nil {
		return err
	}
	return durable.ReplaceFile(filepath.Join(snapshot, metaChecksumName), metaChecksum(meta))
}

// verifyMetaChecksum verifies the meta.json of a snapshot. It accepts a snapshot
// without a checksum: an earlier version wrote it, or a crash came before the checksum
// was written.
func verifyMetaChecksum(snapshot string) error {
	sum, err := os.ReadFile(filepath.Join(snapshot, metaChecksumName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	meta, err := os.ReadFile(filepath.Join(snapshot, "meta.json"))
	if err == nil && string(sum) != string(metaChecksum(meta)) {
		err = fmt.Errorf("meta.json: %w", format.ErrCorrupt)
	}
	return err
}

func metaChecksum(meta []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(meta, format.Castagnoli))
}
