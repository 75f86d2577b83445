package node

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// backupQuorumTimeout is how long a scheduled backup waits for a quorum; it outlasts an election.
const backupQuorumTimeout = 10 * time.Second

func (n *Node) openBackups() error {
	space := disk.Space
	if n.opts.freeSpace != nil {
		space = func(string) (free, size uint64, err error) { return n.opts.freeSpace() }
	}
	b := n.cfg.Backups
	n.backups = backup.NewScheduler(backup.Config{
		Dir: b.Dir, Interval: b.Interval, Keep: b.Keep, Node: n.cfg.NodeID, DataDir: n.cfg.DataDir,
		Source: backupSource{n}, Space: space, Failing: &n.failing, Logger: n.log.With("part", "backup"),
	})
	return n.cfg.Registry.Register(n.backups)
}

// backupSource is a node as the backup scheduler sees it.
type backupSource struct{ *Node }

func (s backupSource) ClusterID() string { return readReplica(s.Node, (*registry.Replica).ClusterID) }

func (s backupSource) Rank() (rank, nodes int) {
	servers, _ := s.store.Servers() // without them, the node goes first
	return max(0, slices.IndexFunc(servers, func(m raftstore.Server) bool { return m.ID == s.serverID })), len(servers)
}

func (s backupSource) Copy(ctx context.Context) (io.ReadCloser, raftstore.BackupInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, backupQuorumTimeout)
	defer cancel()
	if err := s.Await(ctx, api.Linearizable); err != nil {
		return nil, raftstore.BackupInfo{}, fmt.Errorf("no quorum confirms that this node is up to date: %w", err)
	}
	b, err := s.copyReplica()
	if err != nil {
		return nil, raftstore.BackupInfo{}, fmt.Errorf("copy the state within data-dir: %w", err)
	}
	return b, b.Info, nil
}
