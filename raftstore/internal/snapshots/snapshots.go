// Package snapshots keeps Raft's snapshots in the data directory.
//
// Only the newest snapshot is kept, and only if it is complete. A [Store] gives it to Raft, verifies
// it, and replaces it if it is damaged. A [Receiver] receives the snapshots of a leader, so that Raft
// need not wait for them. The functions of the package work on the files while no Store is open.
//
// The content of a snapshot is a stream of package statedb. The caller decides when to take one.
package snapshots

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// Config configures a Store.
type Config struct {
	DataDir string
	// Newest is the snapshot that the function Newest has found; zero if there is none.
	Newest raft.SnapshotMeta
	// Take makes Raft take a snapshot, to replace a damaged one.
	Take func() error
	// VerifyEvery is the period of Store.Run; see the constant.
	VerifyEvery time.Duration

	Logger     *slog.Logger
	RaftLogger hclog.Logger   // for Raft's own store
	Failing    *failing.Tasks // gets the results of repairs and of the Receiver; may be nil
}

// Store is the raft.SnapshotStore of a running node. It knows which snapshot is the newest, and replaces
// that one if it is damaged or gone. Raft alone would try to send it for ever, or the one before
// it, which the log does not continue.
type Store struct {
	// Files is Raft's own store, which writes the files. Tests wrap it.
	Files raft.SnapshotStore

	cfg       Config
	dir       string        // the directory of the snapshots
	verifyNow chan struct{} // capacity 1

	mu      sync.Mutex // guards the fields below
	newest  kept
	offered *incoming // see offer
}

// kept is a complete snapshot on disk. The zero value is none.
type kept struct {
	id       string
	index    uint64
	verified bool
	damage   error // the result of the last verification
}

// Open opens the snapshots of a data directory.
func Open(cfg Config) (*Store, error) {
	files, err := openFiles(cfg.DataDir, cfg.RaftLogger)
	if err != nil {
		return nil, err
	}

	return &Store{
		Files:     files,
		cfg:       cfg,
		dir:       filepath.Join(cfg.DataDir, DirName),
		verifyNow: make(chan struct{}, 1),
		newest:    kept{id: cfg.Newest.ID, index: cfg.Newest.Index},
	}, nil
}

func (s *Store) current() kept {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// CheckNewest returns statedb.ErrReplaced if the newest snapshot ends after the one with that id.
func (s *Store) CheckNewest(id string) error {
	if _, index, _ := parseName(id); index < s.current().index {
		return statedb.ErrReplaced
	}
	return nil
}

// Create begins a snapshot, which becomes the newest when it is closed.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if sink := s.takeOfferedSink(index, term); sink != nil {
		return sink, nil
	}

	meta := raft.SnapshotMeta{
		Version:            version,
		Index:              index,
		Term:               term,
		Configuration:      configuration,
		ConfigurationIndex: configurationIndex,
	}
	sink, err := s.create(meta, trans)
	if err != nil {
		return nil, err
	}
	return sink, nil
}

func (s *Store) create(meta raft.SnapshotMeta, trans raft.Transport) (*checkedSink, error) {
	sink, err := createSink(s.Files, s.dir, meta, trans)
	if err != nil {
		return nil, err
	}

	sink.onKept = func() { s.noteKept(sink.ID(), meta.Index) }
	return sink, nil
}

func (s *Store) noteKept(id string, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index >= s.newest.index {
		s.newest = kept{id: id, index: index}
	}
}

// List returns the snapshots, beginning with the newest. It fails while that one is damaged.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	newest := s.current()
	if newest.id == "" || newest.damage != nil {
		return nil, newest.damage
	}

	list, err := s.Files.List()
	if i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == newest.id }); i >= 0 {
		return list[i:], nil
	}
	notify.Wake(s.verifyNow)
	return nil, cmp.Or(err, fmt.Errorf("snapshot %s is missing, or its meta.json is damaged", newest.id))
}

// Open opens a snapshot after verifying its checksums. Its records are verified meanwhile, once.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if in := s.currentOffer(); in != nil && in.id == id {
		return s.openOffered(in)
	}

	meta, source, err := s.open(id)
	if err != nil || !s.current().verified {
		notify.Wake(s.verifyNow)
	}
	return meta, source, err
}

func (s *Store) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := verifyMetaChecksum(filepath.Join(s.dir, id)); err != nil {
		return nil, nil, err
	}
	return s.Files.Open(id)
}
