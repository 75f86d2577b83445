// Package state has the services and checks of an agent's node. It runs their timers and probes,
// keeps them on disk, and says what the cluster shall have of them.
package state

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// ErrClosed is returned for a change after Close.
var ErrClosed = errors.New("the agent is shutting down")

// Config configures a Store.
type Config struct {
	Dir     string // the data directory; with "" nothing outlives the process
	Node    string // the name of the node
	Address string // the address of the node
	Meta    map[string]string
	Logger  *slog.Logger  // the default discards
	Network probe.Network // the default is the network of the machine
	// MayRun reports whether a check may run a command. Without it none may.
	MayRun func(args []string) bool
	// MaySendSecrets reports whether a probe may read its headers from files. Without it none may.
	MaySendSecrets func(*catalog.Probe) bool
}

// Store has the records of one node. Its methods may be called concurrently.
type Store struct {
	cfg      Config
	nodeKey  string
	node     atomic.Pointer[catalog.Node]
	warnings *loglimit.Limiter
	pacer    pacer
	commands probe.Commands
	closing  chan struct{}
	running  sync.WaitGroup // Run and the probes

	// diskMu guards dir, and is taken before mu. Timers, probes and passes never wait for it.
	diskMu sync.Mutex
	dir    *directory // nil without Config.Dir

	mu               sync.Mutex      // guards the rest
	ctx              context.Context // of Run; nil while no timers and probes run
	local, published view
	definitions      map[string][]byte   // the result of encodeDefinition, by key
	monitors         map[string]*monitor // by the id of the check
	deferred         map[string]*time.Timer
	quickOutputs     map[string]int  // by key; see defersChange
	unsaved          map[string]bool // the keys whose file is out of date
	saveTimer        *time.Timer
	saveAt           time.Time // when saveTimer fires; zero if the disk is up to date
	probes           uint64
	roster           roster
	rosterUnsaved    bool
}

// view is a set of records that hands out snapshots. A record in it is replaced, never changed.
type view struct {
	records map[string]*catalog.Record
	shared  bool // a snapshot has the map
	changes uint64
	changed notify.Signal
}

func (v *view) set(key string, r *catalog.Record) {
	if v.shared {
		v.records, v.shared = maps.Clone(v.records), false
	}
	if v.records[key] = r; r == nil {
		delete(v.records, key)
	}
	v.touch()
}

// touch announces a newer snapshot.
func (v *view) touch() {
	v.changes++
	v.changed.Broadcast()
}

func (v *view) snapshot() catalog.Snapshot {
	v.shared = true
	return catalog.Snapshot{Version: v.changes, Records: v.records, Changed: v.changed.Next()}
}

// Open locks the data directory and restores its records. It probes the checks that were not
// critical before it returns, which takes at most 5 s, or 1 s after a brief stop.
func Open(cfg Config) (*Store, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &Store{
		cfg: cfg, nodeKey: catalog.NodeKey(cfg.Node),
		warnings: loglimit.New(warnEvery, MaxChecks), pacer: pacer{epoch: time.Now(), turn: make(chan struct{}, 1)}, closing: make(chan struct{}),
		local: view{records: map[string]*catalog.Record{}}, published: view{records: map[string]*catalog.Record{}},
		definitions: map[string][]byte{}, monitors: map[string]*monitor{}, deferred: map[string]*time.Timer{},
		quickOutputs: map[string]int{},
		unsaved:      map[string]bool{}, saveTimer: time.NewTimer(time.Hour),
	}
	s.saveTimer.Stop()
	s.node.Store(newNode(cfg))
	s.setRecord(s.nodeKey, &catalog.Record{OnNode: cfg.Node, Node: s.node.Load()}, nil)
	if cfg.Dir == "" {
		return s, nil
	}
	var err error
	if s.dir, err = openDirectory(cfg.Dir, cfg.Logger); err != nil {
		return nil, err
	}
	if err := s.restore(); err != nil {
		s.dir.lock.Close()
		return nil, err
	}
	return s, nil
}

func newNode(cfg Config) *catalog.Node {
	var id [16]byte
	rand.Read(id[:])
	n := &catalog.Node{
		ID:   fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]),
		Node: cfg.Node, Address: cfg.Address, Meta: map[string]string{},
		TaggedAddresses: map[string]string{"lan": cfg.Address, "wan": cfg.Address},
	}
	maps.Copy(n.Meta, cfg.Meta)
	if addr, err := netip.ParseAddr(cfg.Address); err == nil {
		family := "_ipv6"
		if addr.Unmap().Is4() {
			family = "_ipv4"
		}
		n.TaggedAddresses["lan"+family], n.TaggedAddresses["wan"+family] = cfg.Address, cfg.Address
	}
	return n
}

// SetAddress changes the address of the node.
func (s *Store) SetAddress(address string) {
	n := newNode(Config{Node: s.cfg.Node, Address: address, Meta: s.cfg.Meta})
	n.ID = s.node.Load().ID
	s.node.Store(n)
	_ = s.Update(context.Background(), s.nodeKey, func(e *catalog.Edit) error { e.Record.Node = n; return nil }) // fails only after Close
}

// Run runs the timers and probes, and saves the states of the checks, until ctx ends or the store
// is closed. Call it once.
func (s *Store) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !s.start(ctx) {
		return
	}
	defer s.running.Done()
	defer s.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.closing:
			return
		case <-s.saveTimer.C:
			s.diskMu.Lock()
			s.saveOrRetry()
			s.diskMu.Unlock()
		}
	}
}

func (s *Store) start(ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if notify.Closed(s.closing) {
		return false
	}
	s.ctx = ctx
	s.running.Add(1)
	for _, m := range s.monitors {
		s.startMonitor(m)
	}
	return true
}

func (s *Store) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ctx = nil
	for _, m := range s.monitors {
		m.stop()
	}
}

// Close ends Run, saves the states of the checks and unlocks the directory.
func (s *Store) Close() error {
	s.mu.Lock()
	if notify.Closed(s.closing) {
		s.mu.Unlock()
		return nil
	}
	close(s.closing)
	for _, timer := range s.deferred {
		timer.Stop()
	}
	s.mu.Unlock()
	s.running.Wait()

	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	if s.dir == nil {
		return nil
	}
	err := errors.Join(s.save(true), s.dir.lock.Close())
	s.dir = nil
	return err
}

// Snapshot returns the records as /v1/agent shows them.
func (s *Store) Snapshot() catalog.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.local.snapshot()
}

// Published returns the records as the cluster shall have them: without what only the agent needs,
// and with an output that is some minutes old if nothing else has changed. A record that has not
// changed keeps its pointer, and has at most catalog.MaxRecordBytes as JSON.
func (s *Store) Published() catalog.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()

	snapshot := s.published.snapshot()
	snapshot.Retired = s.dueRetirements()
	return snapshot
}

// FindCheckKey returns the key of the record that has a check, or "".
func (s *Store) FindCheckKey(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.monitors[id]; m != nil {
		return m.key
	}
	return ""
}
