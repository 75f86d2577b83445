package raftstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
)

// ErrRecovering is returned by Open for a directory whose recovery was interrupted.
var ErrRecovering = errors.New("the recovery of this node was interrupted: run rollcall cluster recover again")

// ErrNoState is returned by OpenRecovery for a directory that never held the
// state of a cluster.
var ErrNoState = errors.New("this directory has no state of a cluster to recover")

// recoveryName is the name of the copy of state.db on which a recovery works.
const recoveryName = "spool-recovery" + durable.TempSuffix

// Recovery holds the state of a stopped node that is to continue without the other
// nodes of its cluster. Nothing in the directory changes before Commit.
type Recovery struct {
	dir     *datadir.Dir
	machine *machine
	servers []Server
	info    RecoveryInfo
}

// RecoveryInfo describes the state that a node has.
type RecoveryInfo struct {
	datadir.Identity
	Revision         uint64
	Index, Term      uint64    // of the last entry in its log, committed or not
	LastEntry        time.Time // on the clock of the leader that appended it; zero if not known
	Leases, Messages uint64
}

// OpenRecovery opens the directory of a stopped node and reads its state, including all
// entries of its log. The error is datadir.ErrInUse if the node runs, a *damage.Error if the
// directory cannot be trusted, ErrNoState, or an error of the disk.
func OpenRecovery(path string) (*Recovery, error) {
	id, err := datadir.ReadIdentity(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s has no %s", ErrNoState, path, datadir.NodeFileName)
	}
	if err != nil {
		return nil, err
	}
	d, err := datadir.Open(path, id.Node)
	if err != nil {
		return nil, err
	}
	r := &Recovery{dir: d}
	if err := r.readState(); err != nil {
		return nil, errors.Join(fmt.Errorf("open recovery: %w", err), r.Close())
	}
	return r, nil
}

func (r *Recovery) readState() error {
	if r.dir.Fresh() {
		return ErrNoState
	}
	for _, step := range []func() error{r.copyStateDB, r.loadReplica, r.replayLog} {
		if err := step(); err != nil {
			return err
		}
	}
	m := r.machine
	r.info.Identity = r.dir.Identity()
	r.info.Revision, r.info.Leases = m.replica.Revision(), uint64(m.replica.Leases().Len())
	r.info.Messages = uint64(m.replica.Mail().Undelivered())
	return nil
}

// copyStateDB copies state.db, and creates the state machine on the copy.
func (r *Recovery) copyStateDB() error {
	db, err := r.dir.StateDB().Clone(filepath.Join(r.dir.Path(), recoveryName))
	if err != nil {
		return err
	}
	id := r.dir.Identity()
	r.machine = &machine{
		node: id.Node, start: time.Now(), stateDB: db, flushBytes: 8 << 20,
		clusterID: func() string { return "" },
	}
	return nil
}

// loadReplica fills the replica in the same way as Store.loadReplica.
func (r *Recovery) loadReplica() error {
	m, snapshot := r.machine, r.dir.SnapshotAtOpen()
	if m.stateDB.Covers(snapshot.Index) {
		replica := m.newReplica()
		if err := m.stateDB.Load(replica); err != nil {
			return damage.InFile(r.dir.Path(), statedb.FileName, err)
		}
		m.setReplica(replica, snapshot.Index, snapshot.Term, nil)
		return nil
	}
	source, err := snapshots.Read(r.dir.Path(), snapshot.ID)
	if err != nil {
		return err
	}
	defer source.Close()
	return m.restoreSnapshot(source, snapshot.Index)
}

// replayLog applies the log. It also applies entries that were not committed, because
// no other node is left to decide otherwise.
func (r *Recovery) replayLog() error {
	snapshot := r.dir.SnapshotAtOpen()
	r.info.Index, r.info.Term = snapshot.Index, snapshot.Term
	configuration := snapshot.Configuration
	_, last := r.dir.Log().Bounds()
	for index := snapshot.Index + 1; index <= last; index++ {
		var l raft.Log
		if err := r.dir.Log().GetLog(index, &l); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		if l.Type == raft.LogConfiguration {
			configuration = raft.DecodeConfiguration(l.Data)
		}
		if l.Type == raft.LogCommand {
			if err, broken := r.machine.Apply(&l).(error); broken && !errors.As(err, new(*RefusedError)) {
				return err
			}
		}
		r.info.Index, r.info.Term, r.info.LastEntry = index, l.Term, l.AppendedAt
	}
	r.servers = serversOf(configuration)
	return nil
}

// Info describes the state that the node has.
func (r *Recovery) Info() RecoveryInfo { return r.info }

// Servers returns the last Raft configuration in the log or snapshot of the node.
func (r *Recovery) Servers() []Server { return r.servers }

// Commit makes this node the only voter of a new cluster, which begins with the node's
// state. The node keeps its address. The new cluster has a new id, so that the nodes of
// the old cluster can never connect to it again.
//
// Entries that this node does not have are lost. Revision and offsets jump ahead, as
// after a restore, so that no number from a lost entry is given a second time. If a
// Commit was interrupted, it can be repeated.
func (r *Recovery) Commit() (clusterID string, err error) {
	own := slices.IndexFunc(r.servers, func(s Server) bool { return s.ID == r.info.ServerID() })
	if own < 0 {
		return "", fmt.Errorf("recover: %s is not a member of its cluster; recover from a node that is", r.info.ServerID())
	}
	former := r.machine.replica.ClusterID()
	clusterID = datadir.NewID()
	if err := r.restartState(clusterID); err != nil {
		return "", fmt.Errorf("recover: %w", err)
	}
	// At the next start, a snapshot with a higher index than the log replaces the log
	// and state.db, like a snapshot whose installation was interrupted.
	for _, step := range []func() error{
		func() error { return r.dir.SetRecoveredCluster(clusterID, former) },
		func() error { return r.writeSnapshot(r.servers[own]) },
		func() error { return r.dir.SetRecoveredCluster(clusterID, "") },
	} {
		if err := step(); err != nil {
			return "", fmt.Errorf("recover: %w", err)
		}
	}
	return clusterID, nil
}

// restartState makes the state belong to the new cluster, at the index after the end of
// the log.
func (r *Recovery) restartState(clusterID string) error {
	term, err := r.dir.Log().GetUint64([]byte(raftfix.KeyCurrentTerm))
	if err != nil {
		return err
	}
	m, now := r.machine, time.Now().UnixMilli()
	at := registry.Position{Index: r.info.Index + 1, Term: max(term, r.info.Term)}
	m.replica.Restart(registry.Restoration{
		At: at, Revision: registry.FirstRevision(now), Wall: now, ClusterID: clusterID,
	})
	m.setReplica(m.replica, at.Index, at.Term, nil)
	return nil
}

// writeSnapshot writes the new state as a snapshot with this node as the only voter.
func (r *Recovery) writeSnapshot(self Server) error {
	m := r.machine
	only := raft.Server{ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Addr)}
	meta := raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		Index:              m.applied.Load(),
		Term:               m.term,
		Configuration:      raft.Configuration{Servers: []raft.Server{only}},
		ConfigurationIndex: m.applied.Load(),
	}

	return snapshots.Write(r.dir.Path(), meta, func(w io.Writer) error {
		snapshot, err := m.snapshot(forRaft)
		if err != nil {
			return err
		}
		defer snapshot.Release()
		return snapshot.Stream(w)
	})
}

// Close removes the temporary files and releases the directory.
func (r *Recovery) Close() error {
	var err error
	if r.machine != nil {
		r.machine.dropPartialBackup()
		err = r.machine.stateDB.Close()
	}
	return errors.Join(err, durable.RemoveSpools(r.dir.Path()), r.dir.Close())
}

// SnapshotDamaged reports whether the node refuses to start because of a damaged snapshot, which
// Commit replaces.
func (r *Recovery) SnapshotDamaged() bool {
	return snapshots.VerifyCopy(r.dir.Path(), r.dir.SnapshotAtOpen().ID) != nil
}
