// Package backups copies the replica of a running node, and makes a backup the state of its cluster.
// A restore changes all of the state or none of it. Package backup keeps the files and their schedule.
package backups

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
)

// backupQuorumTimeout is how long a scheduled backup waits for a quorum; it outlasts an election.
const backupQuorumTimeout = 10 * time.Second

// Node is the node whose replica is copied or replaced.
type Node interface {
	ID() string
	Status() api.Status
	Ready(ctx context.Context) error
	Await(ctx context.Context, level api.Consistency) error
}

// Config configures a Manager. All fields are required.
type Config struct {
	Node     Node
	Dir      *datadir.Dir
	Store    *raftstore.Store
	Uplink   *forward.Uplink
	Space    *space.Tracker
	Serving  func() uint64   // the term in which the node serves as leader, or 0
	Stopping <-chan struct{} // closed when the node stops
	Logger   *slog.Logger
}

// Manager makes and restores the backups of one node. It is a backup.Source.
type Manager struct {
	cfg     Config
	copying chan struct{} // holds a token while the replica is copied
}

// New returns a Manager.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, copying: make(chan struct{}, 1)} }

// Backup returns a copy of this node's replica.
func (m *Manager) Backup() (api.Backup, error) {
	b, err := m.copyReplica()
	if err != nil {
		return api.Backup{}, fmt.Errorf("%w: %w", api.ErrOverloaded, err)
	}
	return api.Backup{ReadCloser: b, Info: backup.Describe(b.Info)}, nil
}

// copyReplica makes one copy at a time. A scheduled and a requested backup would otherwise
// both count on the same free space.
func (m *Manager) copyReplica() (*raftstore.Backup, error) {
	m.copying <- struct{}{}
	defer func() { <-m.copying }()
	return m.cfg.Store.Backup()
}

// ClusterID is empty while the node belongs to no cluster.
func (m *Manager) ClusterID() (id string) {
	m.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { id = r.ClusterID() })
	return id
}

// Ready waits until the node is ready, or ctx ends.
func (m *Manager) Ready(ctx context.Context) error { return m.cfg.Node.Ready(ctx) }

// Rank returns the node's position among the cluster's nodes.
func (m *Manager) Rank() (rank, nodes int) {
	own := m.cfg.Dir.Identity().ServerID()
	servers, _ := m.cfg.Store.Servers() // without them, the node goes first
	return max(0, slices.IndexFunc(servers, func(s raftstore.Server) bool { return s.ID == own })), len(servers)
}

// Copy returns a backup with every write that was acknowledged before the call.
func (m *Manager) Copy(ctx context.Context) (io.ReadCloser, raftstore.BackupInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, backupQuorumTimeout)
	defer cancel()
	if err := m.cfg.Node.Await(ctx, api.Linearizable); err != nil {
		return nil, raftstore.BackupInfo{}, fmt.Errorf("no quorum confirms that this node is up to date: %w", err)
	}
	b, err := m.copyReplica()
	if err != nil {
		return nil, raftstore.BackupInfo{}, fmt.Errorf("copy the state within data-dir: %w", err)
	}
	return b, b.Info, nil
}
