package snapshots

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// A received snapshot is on disk before Raft gets its request. The Store offers it to Raft, whose calls
// of Create and Open then neither write nor verify it again.

// offer sets the snapshot that Raft is to install now; nil for none.
func (s *Store) offer(in *incoming) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offered = in
}

func (s *Store) currentOffer() *incoming {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offered
}

// Installing returns the last index of the received snapshot that Raft is installing, if there is one.
func (s *Store) Installing() (index uint64, ok bool) {
	in := s.currentOffer()
	if in == nil {
		return 0, false
	}
	return in.request.LastLogIndex, true
}

// takeOfferedSink returns the sink of the offered snapshot. It returns nil for a snapshot that Raft
// takes itself.
func (s *Store) takeOfferedSink(index, term uint64) raft.SnapshotSink {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.offered
	if in == nil || in.sink == nil {
		return nil
	}
	if in.request.LastLogIndex != index || in.request.LastLogTerm != term {
		return nil
	}

	sink := &arrivedSink{checkedSink: in.sink, size: in.request.Size}
	in.sink = nil
	return sink
}

// openOffered opens the offered snapshot. Raft's own store would read all of it once more, to verify
// what was verified a moment ago.
func (s *Store) openOffered(in *incoming) (*raft.SnapshotMeta, io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(s.dir, in.id, contentName))
	if err != nil {
		return nil, nil, err
	}

	meta := metaOf(in.request)
	meta.ID = in.id
	return &meta, f, nil
}

// metaOf describes the snapshot of a request, without an id.
func metaOf(req *raft.InstallSnapshotRequest) raft.SnapshotMeta {
	return raft.SnapshotMeta{
		Version:            req.SnapshotVersion,
		Index:              req.LastLogIndex,
		Term:               req.LastLogTerm,
		Size:               req.Size,
		Configuration:      raft.DecodeConfiguration(req.Configuration),
		ConfigurationIndex: req.ConfigurationIndex,
	}
}

// arrivedSink is the sink of a received snapshot that is already on disk.
type arrivedSink struct {
	*checkedSink
	size int64
}

// ReadFrom returns the size of the snapshot without reading: Raft wants to copy the
// snapshot, and all of it is there.
func (s *arrivedSink) ReadFrom(io.Reader) (int64, error) { return s.size, nil }

// Write fails, because a snapshot that this node takes itself must not be written into
// the received one.
func (s *arrivedSink) Write([]byte) (int, error) {
	return 0, errors.New("a snapshot with the same index has just arrived from the leader")
}
