package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// flushSteps is how many times changes are captured from the replica for each
// FlushBytes. Each capture holds the lock of the replica. With a million leases in
// memory, one capture of 8 MiB would block readers and the expiry of leases for 20 to
// 110 ms.
const flushSteps = 8

var errReplaying = errors.New("this node is still replaying its log")

// machine is Raft's state machine. It passes entries to the registry's replica, and
// adds the lock that the replica lacks.
type machine struct {
	node      string
	protect   []expiry.Protection
	start     time.Time // origin of the monotonic clock that the replica is given
	stateDB   *statedb.DB
	clusterID func() string            // returns the cluster id, "" if it is not known yet
	saveRules func(rules uint32) error // called when the rules level rises, before any state of that level is stored

	onApply      func(registry.Outcome)
	onRestore    func(revision uint64)
	onFatal      func(error)
	requestFlush func()                 // asks for a flush, because many changes wait
	onCommitted  func(datadir.Position) // called with the last entry of a batch, before the batch is applied; may be nil
	onInstalled  func()                 // called after Raft has restored a snapshot; may be nil
	hasProposals func() bool            // says whether any caller on this node waits for the result of an entry; nil means yes
	// awaitSynced waits until an entry is on this node's disk; may be nil.
	awaitSynced func(index uint64) error
	checkSpace  func(bytes uint64) error // refuses a snapshot that is too large for the disk; may be nil

	memory     memory.Limit
	flushBytes int
	// The bursts of entries that postpone a flush; see registry.FlushHint.
	muchHistory, scattered burst

	mu          sync.RWMutex // guards the fields below
	replica     *registry.Replica
	term        uint64 // of the last applied entry
	broken      error  // the error after which no entry is applied any more
	lastRestore finishedRestore
	parts       []*statedb.Capture // of history; they are queued with the next capture, without which they are inconsistent
	// replacing is true while a snapshot is being installed. Changes of the old replica
	// must then not be written to the state DB of the new one. It may be read without the lock.
	replacing atomic.Bool

	// replayed is the last entry of Store.replay, until Raft has repeated it; then 0. Used by Raft's goroutine only.
	replayed uint64

	partialBackup *partialBackup // a backup of which pieces have arrived, or nil; used by Raft's goroutine only
	// restoreProgress is what other goroutines may know of partialBackup; nil while
	// there is none.
	restoreProgress atomic.Pointer[restoreProgress]

	// prepared is the state of the snapshot that Raft is about to install, loaded in
	// advance by prepareSnapshot; nil if there is none.
	prepared atomic.Pointer[preparedState]

	applied, revision atomic.Uint64
	rules             atomic.Uint32 // rules level of the replica
	indexWaiters      waiters
	revisionWaiters   waiters
}

var _ raft.BatchingFSM = (*machine)(nil)

func (m *machine) monotonicNow() time.Duration { return time.Since(m.start) }

// view calls f under the read lock.
func (m *machine) view(f func(*registry.Replica, time.Duration)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.replica, m.monotonicNow())
}

// withWriteLock calls f under the write lock.
func (m *machine) withWriteLock(f func(*registry.Replica, time.Duration)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.replica, m.monotonicNow())
}

// Apply implements raft.FSM.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries in order. The response to a command is
// a *registry.Outcome, or an error if it could not be applied.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	if n := len(logs); n > 0 && logs[n-1].Index > m.replayed {
		m.awaitCommit(logs[n-1])
	}
	responses := make([]any, len(logs))
	for i, l := range logs {
		if l.Index > m.replayed {
			responses[i] = m.applyLog(l)
		}
		if l.Index >= m.replayed {
			m.replayed = 0
		}
	}
	m.wakeWaiters()
	m.flushIfLarge()
	return responses
}

// awaitCommit waits until an entry that Raft considers committed really is, see package raftlog.
// If the disk fails first, nothing is applied any more.
func (m *machine) awaitCommit(l *raft.Log) {
	if m.awaitSynced != nil {
		if err := m.awaitSynced(l.Index); err != nil {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.broken = err // the watchdog reports it
			return
		}
	}
	if m.onCommitted != nil {
		m.onCommitted(datadir.Position{Index: l.Index, Term: l.Term})
	}
}

// applyLog applies an entry of the registry, or an entry with a piece of a backup.
func (m *machine) applyLog(l *raft.Log) any {
	m.dropBackupOfOtherTerm(l.Term)
	if len(l.Extensions) > 0 {
		return m.applyPiece(l)
	}
	return m.applyEntry(l)
}

// applyEntry applies one entry. It takes the lock for each entry anew, so that readers
// get their turn in between.
func (m *machine) applyEntry(l *raft.Log) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		return m.broken
	}
	var response any
	if l.Type == raft.LogCommand {
		out, err := m.applyCommand(l)
		if err != nil {
			return m.stopApplying(err)
		}
		response = out
	}
	m.term = l.Term
	m.applied.Store(l.Index)
	m.captureIfLarge()
	return response
}

// applyCommand decodes an entry and applies it to the replica. After a start Raft
// replays entries that the state DB contains already, except their renewals. So only the
// renewals of these entries are decoded.
func (m *machine) applyCommand(l *raft.Log) (*registry.Outcome, error) {
	decode := registry.DecodeEntry
	if l.Index <= m.replica.Index() {
		decode = registry.DecodeReplayed
	}
	entry, err := decode(l.Data)
	if err != nil {
		return nil, fmt.Errorf("decode committed entry %d: %w", l.Index, err)
	}
	out := m.applyToReplica(registry.Position{Index: l.Index, Term: l.Term}, &entry)
	m.revision.Store(out.Revision)
	return &out, m.updateRules(m.replica)
}

// updateRules stores the rules level of the replica if it has risen.
func (m *machine) updateRules(r *registry.Replica) error {
	level := r.Rules()
	if level == m.rules.Load() {
		return nil
	}
	m.rules.Store(level)
	if level == 0 || m.saveRules == nil {
		return nil
	}
	return m.saveRules(level)
}

// applyToReplica applies an entry and passes its outcome to onApply. If no caller on
// this node waits for the result, the replica does not collect the results of the
// heartbeats, and the memory of the outcome is used again.
func (m *machine) applyToReplica(at registry.Position, e *registry.Entry) registry.Outcome {
	awaited := m.hasProposals == nil || m.hasProposals()
	apply := m.replica.ApplyUnheard
	if awaited {
		apply = m.replica.Apply
	}
	out := apply(at, e, m.monotonicNow())
	m.noteFlushHint(out.Flush)
	if m.onApply != nil {
		m.onApply(out)
	}
	if !awaited {
		m.replica.Reuse(&out)
	}
	return out
}

// stopApplying stores the error after which no further entry is applied: a replica that
// skipped an entry would differ from the others.
func (m *machine) stopApplying(err error) error {
	m.broken = err
	if m.onFatal != nil {
		go m.onFatal(err) // onFatal may need the lock
	}
	return err
}

// flushIfLarge requests a flush when many changes wait. If the disk cannot keep up, it
// flushes in this goroutine and so slows down Raft, which bounds the memory for waiting
// changes.
func (m *machine) flushIfLarge() {
	switch size := m.stateDB.QueuedBytes(); {
	case size >= 4*m.flushBytes && size-min(m.stateDB.QueuedPartBytes(), maxHistory*m.flushBytes) >= 4*m.flushBytes:
		_ = m.flush() // the watchdog has handled the error
	case size >= m.flushBytes && m.requestFlush != nil:
		m.requestFlush()
	}
}

// flush writes the changes since the last flush to state.db, except renewals.
func (m *machine) flush() error {
	m.captureChanges()
	return m.stateDB.Flush()
}

// captureChanges queues the changes since the last capture for state.db.
func (m *machine) captureChanges() {
	m.lockForCapture()
	defer m.mu.Unlock()
	m.captureLocked()
}

// captureLocked is captureChanges for callers that hold the lock. It queues nothing while the
// replica is being replaced.
func (m *machine) captureLocked() {
	if !m.replacing.Load() && m.replica.FlushSize() > 0 {
		m.queueCapture(nil)
	}
}

// flushIndex is flush, but it stores the replica's index even if only renewals have
// advanced it. It returns that index.
func (m *machine) flushIndex() (uint64, error) {
	m.lockForCapture()
	index := m.replica.Index()
	if !m.replacing.Load() { // else a newer state.db is on its way
		m.queueCapture(nil)
	}
	m.mu.Unlock()
	return index, m.stateDB.Flush()
}

// queueCapture queues a capture, even an empty one, and returns its index. For a snapshot it also
// captures the packed renewals. The caller holds the lock.
func (m *machine) queueCapture(snapshot *statedb.Snapshot) (index uint64) {
	c := &statedb.Capture{Index: max(m.applied.Load(), m.replica.Index()), Snapshot: snapshot}
	if snapshot != nil {
		c.Renewals = m.replica.Renewals()
	}
	m.replica.Flush(c.Add)

	m.stateDB.Enqueue(append(m.parts, c)...)
	m.parts = nil
	return c.Index
}

// newBackupHead describes a backup that is made of the present replica.
func (m *machine) newBackupHead() format.BackupHead {
	r := m.replica
	return format.BackupHead{
		Node: m.node, Made: time.Now().UnixMilli(), Revision: r.Revision(),
		Leases: uint64(r.Leases().Len()), Messages: uint64(r.Mail().Undelivered()),
	}
}

// Snapshot captures the state at the present index. It refuses while a backup is being
// restored: the pieces of that backup exist only in the log, which Raft would cut after
// the snapshot.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.partialBackup != nil {
		return nil, errRestoring
	}
	if m.replayed != 0 { // Raft would store it under an older index
		return nil, errReplaying
	}
	if m.awaitSynced != nil { // Raft's index may be that of a barrier which is still being written
		if err := m.awaitSynced(math.MaxUint64); err != nil {
			return nil, err
		}
	}

	snapshot, err := m.snapshot(forRaft)
	if err != nil {
		return nil, err
	}
	return snapshot, nil
}

// purpose says what a copy of the state is for.
type purpose int

const (
	forRaft purpose = iota
	forBackup
)

// snapshot captures the state for a snapshot or a backup. It fails while entries are
// being replayed after a start.
func (m *machine) snapshot(p purpose) (*statedb.Snapshot, error) {
	m.mu.RLock()
	behind := m.applied.Load() < m.replica.Index()
	err := m.broken
	m.mu.RUnlock()
	switch {
	case err != nil:
		return nil, err
	case behind:
		// The packed renewals would be older than the index with which they are stored.
		return nil, errReplaying
	}

	m.lockForCapture()
	defer m.mu.Unlock()
	if m.replacing.Load() {
		return nil, statedb.ErrReplaced
	}

	s := m.stateDB.NewSnapshot()
	s.CheckSpace = m.checkSpace
	index := m.queueCapture(s)
	s.Header = format.FrameHeader{Index: index, Term: m.term, ClusterID: m.replica.ClusterID(), Rules: m.replica.Rules()}
	if p == forBackup {
		s.Header.Backup = m.newBackupHead()
	}
	return s, nil
}

// newReplica returns an empty replica.
func (m *machine) newReplica() *registry.Replica {
	r := registry.NewReplica(m.node)
	r.Expiry().Protect(m.protect)
	return r
}

// Restore implements raft.FSM: the state in a snapshot replaces the present one.
func (m *machine) Restore(source io.ReadCloser) error {
	err := m.restoreSnapshot(source, 0)
	if err == nil && m.onInstalled != nil {
		m.onInstalled()
	}
	return err
}

// restoreSnapshot replaces the state with a snapshot. Raft may know the snapshot under
// a higher index than the one in its header; the replica then counts as being at that
// index.
func (m *machine) restoreSnapshot(source io.Reader, index uint64) error {
	m.dropPartialBackup()
	m.setReplacing(true)
	defer m.setReplacing(false)
	h, err := format.ReadHeader(source)
	if err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}

	next := m.takePrepared(h)
	if next == nil {
		a := m.newInstallRequest()
		a.source = io.MultiReader(bytes.NewReader(h.Append(nil)), source)
		a.minIndex = index
		a.clusterID = m.clusterID()
		if next, err = m.prepare(a); err != nil {
			return err
		}
	}
	return m.replaceState(next, max(h.Index, index), h.Term, m.onRestore)
}

func (m *machine) setReplacing(replacing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replacing.Store(replacing)
}

// setReplica makes r the replica, with index as the last applied entry. It calls onSet
// before any reader can see r.
func (m *machine) setReplica(r *registry.Replica, index, term uint64, onSet func(revision uint64)) {
	m.mu.Lock()
	m.setReplicaLocked(r, index, term, onSet)
	m.mu.Unlock()
	m.wakeWaiters()
}

// setReplicaLocked is setReplica for callers that hold the lock, and call wakeWaiters afterwards.
func (m *machine) setReplicaLocked(r *registry.Replica, index, term uint64, onSet func(revision uint64)) {
	m.replica, m.term, m.parts, m.replayed = r, term, nil, 0
	if err := m.updateRules(r); err != nil {
		_ = m.stopApplying(err) // it stores and reports the error
	}
	r.Expiry().Tick(m.monotonicNow())
	m.applied.Store(index)
	m.revision.Store(r.Revision())
	if onSet != nil {
		onSet(r.Revision())
	}
}

func (m *machine) wakeWaiters() {
	m.indexWaiters.wake(m.applied.Load())
	m.revisionWaiters.wake(m.revision.Load())
}
