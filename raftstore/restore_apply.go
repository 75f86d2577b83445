package raftstore

import (
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
)

var errRestoring = errors.New("a backup is being restored")

// RefusedError is the answer to a restore that the replicas did not carry out. Nothing
// was changed, and nothing will be.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return "the backup was not restored: " + e.Reason }

// partialBackup is a backup of which pieces have arrived. After a start it is rebuilt
// from the log, which is why the log is not cut while it exists.
type partialBackup struct {
	id   restoreID
	term uint64 // of all pieces; a leader of a later term does not continue the restore
	file durable.Spool
	size uint64
	sum  hash.Hash32
}

// finishedRestore describes the last restore.
type finishedRestore struct {
	id              restoreID
	index, revision uint64
}

// dropPartialBackup forgets the pieces that have arrived.
func (m *machine) dropPartialBackup() {
	if m.partialBackup != nil {
		_ = m.partialBackup.file.Close() // the file is temporary
		m.partialBackup = nil
		m.restoreProgress.Store(nil)
	}
}

// dropBackupOfOtherTerm forgets the pieces if their leader does not lead any more.
func (m *machine) dropBackupOfOtherTerm(term uint64) {
	if m.partialBackup != nil && m.partialBackup.term != term {
		m.dropPartialBackup()
	}
}

// applyPiece applies one piece of a backup. Any error but a *RefusedError is a failure
// of this node alone, which then has to stop.
func (m *machine) applyPiece(l *raft.Log) any {
	m.mu.RLock()
	broken, stateIndex := m.broken, m.replica.Index()
	m.mu.RUnlock()
	if broken != nil {
		return broken
	}
	response, err := m.handlePiece(l, stateIndex)
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.stopApplying(fmt.Errorf("restore a backup at entry %d: %w", l.Index, err))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.term = l.Term
	m.applied.Store(l.Index)
	if response != nil {
		return response
	}
	return &registry.Outcome{Index: l.Index, Revision: m.replica.Revision()}
}

// handlePiece stores a chunk, restores the backup, or forgets it, depending on the
// piece. stateIndex is the index of the present state.
func (m *machine) handlePiece(l *raft.Log, stateIndex uint64) (refused any, err error) {
	p, err := decodePiece(l.Extensions)
	if err != nil {
		return nil, err
	}
	switch p.kind {
	case pieceChunk:
		return m.appendChunk(&p, l.Term)
	case pieceCommit:
		defer m.dropPartialBackup()
		if l.Index <= stateIndex {
			return nil, nil // the present state is newer than this restore
		}
		return m.installBackup(&p, l)
	}
	m.dropPartialBackup()
	return nil, nil
}

// appendChunk adds a chunk to the backup that is arriving. The first chunk begins a new
// backup.
func (m *machine) appendChunk(p *piece, term uint64) (refused any, err error) {
	if p.offset == 0 {
		m.dropPartialBackup()
		file, err := durable.NewSpool(m.stateDB.Dir())
		if err != nil {
			return nil, err
		}
		m.partialBackup = &partialBackup{id: p.id, term: term, file: file, sum: crc32.New(format.Castagnoli)}
	}
	in := m.partialBackup
	if in == nil || in.id != p.id || in.size != p.offset {
		m.dropPartialBackup()
		return &RefusedError{"a part of the backup was lost on the way; try again"}, nil
	}
	m.restoreProgress.Store(&restoreProgress{id: p.id, since: time.Now()})
	in.sum.Write(p.data)
	in.size += uint64(len(p.data))
	_, err = in.file.Write(p.data)
	return nil, err
}

// installBackup replaces the state with the backup that has arrived.
func (m *machine) installBackup(p *piece, l *raft.Log) (refused any, err error) {
	in := m.partialBackup
	if in == nil || in.id != p.id || in.size != p.length || in.sum.Sum32() != p.sum {
		return &RefusedError{"the leader changed before the whole backup had arrived; try again"}, nil
	}
	if _, err := in.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	m.setReplacing(true)
	defer m.setReplacing(false)

	how := m.newRestoration(p, l)
	a := m.newInstallRequest()
	a.source = in.file
	a.minIndex = l.Index
	a.restart = func(r *registry.Replica) { r.Restart(how) }
	next, err := m.prepare(a)
	if err != nil {
		return nil, err
	}

	return nil, m.replaceState(next, l.Index, l.Term, func(revision uint64) {
		m.lastRestore = finishedRestore{p.id, l.Index, revision}
		if m.onRestore != nil {
			m.onRestore(revision)
		}
	})
}

// newRestoration returns how the state continues: with a revision and a time beyond all
// that the present state has used. The present state is the same on all replicas.
func (m *machine) newRestoration(p *piece, l *raft.Log) registry.Restoration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	_, wall := m.replica.Now()
	return registry.Restoration{
		At:       registry.Position{Index: l.Index, Term: l.Term},
		Revision: max(m.replica.Revision()+1, p.revision),
		Wall:     max(wall, p.wall), ClusterID: p.clusterID, Rules: m.replica.Rules(), Policy: m.replica.Policy().Snapshot(),
		Slots: m.replica.Locks().OccupiedSlots(),
	}
}
