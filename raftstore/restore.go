package raftstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
	"github.com/rollcall/rollcall/registry"
)

// A backup is restored through Raft's log. Each entry holds one piece of the backup,
// and a last entry replaces the state with the backup that the pieces form. So a
// restore is either committed or not, like every other entry, even if the leader
// changes, and a node that was away catches up as usual. The pieces are in the
// extensions of Raft's entries, which the registry does not use.
const (
	pieceVersion = 1
	// pieceBytes is how many bytes of the backup one entry holds. A full batch of
	// heartbeats has the same size.
	pieceBytes = 128 << 10
)

const (
	pieceChunk  byte = iota + 1
	pieceCommit      // restore the backup
	pieceAbort       // forget the pieces
)

// restoreID names one attempt to restore.
type restoreID [16]byte

// piece is the content of one entry of a restore.
type piece struct {
	kind byte
	id   restoreID

	offset uint64 // where in the backup the data belong; a chunk with offset 0 begins a restore
	data   []byte

	commitInfo // set if kind is pieceCommit
}

// commitInfo describes the backup that the pieces must form, and how the state
// continues.
type commitInfo struct {
	length    uint64
	sum       uint32 // CRC-32C of the backup
	revision  uint64 // lowest revision of the restored state
	wall      int64
	clusterID string
}

func (p *piece) encode() []byte {
	b := append([]byte{pieceVersion, p.kind}, p.id[:]...)
	switch p.kind {
	case pieceChunk:
		b = append(binary.BigEndian.AppendUint64(b, p.offset), p.data...)
	case pieceCommit:
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, p.length), p.sum)
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.revision), uint64(p.wall))
		b = format.AppendString(b, p.clusterID)
	}
	return b
}

// decodePiece decodes a piece. Its data share memory with b.
func decodePiece(b []byte) (piece, error) {
	r := format.NewReader(b)
	if v := r.Byte(); v != pieceVersion {
		return piece{}, fmt.Errorf("format version %d of a restore is not known to this program", v)
	}
	p := piece{kind: r.Byte()}
	copy(p.id[:], r.TakeBytes(uint64(len(p.id))))
	switch p.kind {
	case pieceChunk:
		p.offset = r.Uint64()
		p.data = r.TakeBytes(uint64(r.Len()))
	case pieceCommit:
		p.commitInfo = commitInfo{r.Uint64(), r.Uint32(), r.Uint64(), int64(r.Uint64()), r.Text()}
	case pieceAbort:
	default:
		return piece{}, format.ErrCorrupt
	}
	return p, r.Finish()
}

// roomFactor times the size of a backup must be free on the disk. A restore stores the
// pieces in the log, the backup that they form, and the new state.db, beside the upload.
const roomFactor = 4

// ErrTooLarge is returned for a backup of more than MaxBackup bytes.
var ErrTooLarge = errors.New("the backup is too large")

// errCommitDenied wraps an error of Upload.BeforeCommit.
var errCommitDenied = errors.New("the restore was not committed")

// Upload is a verified backup on this node's disk that can be restored.
type Upload struct {
	Info BackupInfo
	// BeforeCommit is called when all pieces of the backup are in the log, and before the
	// restore is committed. That may be minutes after the call of Send. If it returns an
	// error, the restore ends and nothing is changed. May be nil.
	BeforeCommit func(context.Context) error

	file durable.Spool
	sum  uint32
}

// Close removes the file with the backup.
func (u *Upload) Close() error { return u.file.Close() }

// Upload reads a backup to this node's disk and verifies it like CheckBackup. It does
// not change the state. The error is ErrBackup, ErrTooLarge, ErrNoRoom, ErrNoMemory, or
// that of the reader.
func (s *Store) Upload(r io.Reader) (*Upload, error) {
	f, err := durable.NewSpool(s.cfg.Dir.Path())
	if err != nil {
		return nil, fmt.Errorf("receive backup: %w", err)
	}
	u := &Upload{file: f}
	err = u.receive(r, s.cfg.Memory, s.checkRoom)
	if err == nil && u.Info.Rules > s.machine.rules.Load() {
		err = fmt.Errorf("%w: it has rules level %d, which this cluster has not reached: if some nodes run an older version, upgrade them first; "+
			"if the level is held, run rollcall cluster raise-rules", ErrBackup, u.Info.Rules)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("receive backup: %w", err), u.Close())
	}
	return u, nil
}

// receive copies the backup to the file and verifies it. It also checks that the disk
// has room for the restore.
func (u *Upload) receive(r io.Reader, limit memory.Limit, checkRoom func(bytes uint64) error) error {
	sum := crc32.New(format.Castagnoli)
	size, err := copyWithRoom(io.MultiWriter(u.file, sum), r, checkRoom)
	if err != nil {
		return err
	}
	u.sum = sum.Sum32()
	if u.Info, err = checkBackupWithin(u.file, size, limit); err != nil {
		return err
	}
	return checkRoom(roomFactor * uint64(size))
}

// copyWithRoom copies a stream of at most MaxBackup bytes. It stops with ErrNoRoom when
// the disk has too little free space.
func copyWithRoom(w io.Writer, r io.Reader, checkRoom func(bytes uint64) error) (size int64, err error) {
	const step = 8 << 20
	for {
		if err := checkRoom(step); err != nil {
			return size, err
		}
		n, err := io.CopyN(w, r, step)
		size += n
		switch {
		case size > MaxBackup:
			return size, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, int64(MaxBackup))
		case errors.Is(err, io.EOF):
			return size, nil
		case watchdog.IsNoSpace(err):
			return size, fmt.Errorf("%w: %w", ErrNoRoom, err)
		case err != nil:
			return size, err
		}
	}
}

// Proposer proposes one piece on the leader, see Store.ProposePiece, and returns when
// the leader has applied it. Its errors are those of a Proposal.
type Proposer func(ctx context.Context, piece []byte) (registry.Outcome, error)

// Restoring identifies a restore that was committed, or may have been.
type Restoring struct{ id restoreID }

// maxRestoreAttempts is how often a restore is tried if it was certainly not committed,
// for example because the leader changed.
const maxRestoreAttempts = 3

// Send restores the backup as the state of the cluster with the given id. The new
// revision is at least the present Unix time in milliseconds x 2048, so that no epoch
// is given a second time.
//
// The error is a *RefusedError, ErrNotLeader, or that of BeforeCommit if nothing was
// changed. After ErrIndeterminate the restore may have been committed, or may be
// committed later: Store.AwaitRestore waits for that.
func (u *Upload) Send(ctx context.Context, clusterID string, propose Proposer) (r Restoring, err error) {
	rand.Read(r.id[:]) // never fails: crypto/rand ends the process instead
	for n := range maxRestoreAttempts {
		if n > 0 && !backoff.Sleep(ctx, time.Second) {
			break
		}
		rand.Read(r.id[8:]) // the first half identifies the upload, see restoreID.sameUpload
		if err = u.attemptRestore(ctx, r.id, clusterID, propose); err == nil || errors.Is(err, ErrIndeterminate) || errors.Is(err, errCommitDenied) || isBusy(err) {
			break
		}
	}
	return r, err
}

// attemptRestore makes one attempt. It returns ErrIndeterminate only if the last entry
// may have been committed. Without that entry no node restores the backup.
func (u *Upload) attemptRestore(ctx context.Context, id restoreID, clusterID string, propose Proposer) error {
	if err := u.sendPieces(ctx, id, propose); isBusy(err) {
		return err
	} else if errors.Is(err, ErrNotLeader) {
		return fmt.Errorf("send backup: %w", err)
	} else if err != nil {
		return fmt.Errorf("%w: send backup: %s", ErrNotLeader, err)
	}
	if u.BeforeCommit != nil {
		if err := u.BeforeCommit(ctx); err != nil {
			u.sendAbort(id, propose)
			return fmt.Errorf("%w: %w", errCommitDenied, err)
		}
	}
	return u.sendCommit(ctx, id, clusterID, propose)
}

// sendPieces proposes the whole backup, one piece after the other.
func (u *Upload) sendPieces(ctx context.Context, id restoreID, propose Proposer) error {
	buffer := make([]byte, pieceBytes)
	for at := int64(0); at < u.Info.Bytes; {
		n, err := u.file.ReadAt(buffer[:min(pieceBytes, u.Info.Bytes-at)], at)
		if err != nil {
			return err
		}
		p := piece{kind: pieceChunk, id: id, offset: uint64(at), data: buffer[:n]}
		if err := proposeWithRetry(ctx, p.encode(), propose); err != nil {
			u.sendAbort(id, propose)
			return err
		}
		at += int64(n)
	}
	return nil
}

// proposeWithRetry proposes a piece, up to three times if it was certainly not proposed
// because Raft's queue was full.
func proposeWithRetry(ctx context.Context, piece []byte, propose Proposer) error {
	for n := 0; ; n++ {
		_, err := propose(ctx, piece)
		if err == nil || !errors.Is(err, ErrNotLeader) || n == 2 || !backoff.Sleep(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// sendCommit proposes the entry that replaces the state with the backup.
func (u *Upload) sendCommit(ctx context.Context, id restoreID, clusterID string, propose Proposer) error {
	now := time.Now().UnixMilli()
	p := piece{kind: pieceCommit, id: id, commitInfo: commitInfo{
		length: uint64(u.Info.Bytes), sum: u.sum, revision: registry.FirstRevision(now), wall: now, clusterID: clusterID,
	}}
	_, err := propose(ctx, p.encode())
	if errors.Is(err, ErrNotLeader) {
		u.sendAbort(id, propose)
	}
	return err
}

// abortTimeout bounds the attempt to make the replicas forget the pieces. If it fails,
// they forget them with the first entry of the next leader, or when the next restore
// begins.
const abortTimeout = 2 * time.Second

func (u *Upload) sendAbort(id restoreID, propose Proposer) {
	ctx, cancel := context.WithTimeout(context.Background(), abortTimeout)
	defer cancel()
	p := piece{kind: pieceAbort, id: id}
	_, _ = propose(ctx, p.encode())
}

// AwaitRestore waits until this replica has the restored state, and returns the
// revision and the index at which that state begins.
func (s *Store) AwaitRestore(ctx context.Context, r Restoring) (revision, index uint64, err error) {
	tick := time.NewTicker(wakeEvery)
	defer tick.Stop()
	for {
		if last := s.machine.latestRestore(); last.id == r.id {
			return last.revision, last.index, nil
		}
		select {
		case <-ctx.Done():
			return 0, 0, context.Cause(ctx)
		case <-s.raftStopped:
			return 0, 0, ErrClosed
		case <-tick.C:
		}
	}
}

func (m *machine) latestRestore() finishedRestore {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.lastRestore
}

const (
	// abandonAfter is how long a leader waits for the next piece of a backup. No node
	// cuts its log while it waits.
	abandonAfter = time.Minute
	// abandonEvery is how often the leader checks that.
	abandonEvery = 10 * time.Second
	// busyFor is how long after its last piece a restore prevents another one from
	// beginning.
	busyFor = 10 * time.Second
)

// errBusy refuses a restore that begins while another one is in progress. Nodes of all
// versions recognize it by this text, see isBusy.
var errBusy = &RefusedError{"another backup is being restored"}

// isBusy says whether err is errBusy, possibly returned by another node.
func isBusy(err error) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Reason == errBusy.Reason
}

// restoreAdmission decides on the leader which pieces of backups go into the log. The
// replicas keep the pieces of one restore only, and forget them when a piece of another
// restore arrives. So a late piece of an attempt that was given up must not get into
// the log.
type restoreAdmission struct {
	mu   sync.Mutex // held until the piece is proposed, because it also decides the order of the pieces
	term uint64     // the term in which this node leads
	id   restoreID  // the restore in progress in that term; zero if there is none
	last time.Time  // when its last piece arrived
}

// admit says whether a piece may go into the log. If not, err is the answer to the
// sender of the piece. It is nil for an abort that has nothing left to abort. The
// caller holds the lock.
func (r *restoreAdmission) admit(p *piece, term uint64) (ok bool, err error) {
	if r.term != term {
		r.term, r.id = term, restoreID{}
	}
	begins := p.kind == pieceChunk && p.offset == 0
	switch {
	case r.id == (restoreID{}) || r.id == p.id:
	case p.kind == pieceAbort:
		return false, nil
	case !begins:
		return false, &RefusedError{"another restore has replaced this one"}
	case !p.id.sameUpload(r.id) && time.Since(r.last) < busyFor:
		return false, errBusy
	}
	switch {
	case begins:
		r.id = p.id
	case p.kind != pieceChunk:
		r.id = restoreID{}
	}
	r.last = time.Now()
	return true, nil
}

// sameUpload says whether two attempts restore the same upload. The first half of their
// ids identifies it.
func (id restoreID) sameUpload(other restoreID) bool { return bytes.Equal(id[:8], other[:8]) }

// ProposePiece proposes a piece of a backup, see Upload.Send. Its error may also be a
// *RefusedError.
func (s *Store) ProposePiece(b []byte) *Proposal {
	p, err := decodePiece(b)
	if err != nil {
		return answeredProposal(&RefusedError{err.Error()})
	}
	if !s.IsLeader() {
		return answeredProposal(fmt.Errorf("%w: this node is not the leader", ErrNotLeader))
	}
	if p.kind == pieceChunk && s.FreeSpaceLow() {
		return answeredProposal(&RefusedError{"the leader's disk is nearly full; free some space there"})
	}
	s.restores.mu.Lock()
	defer s.restores.mu.Unlock()
	if ok, err := s.restores.admit(&p, s.Term()); !ok {
		return answeredProposal(err)
	}
	return s.propose(raft.Log{Extensions: b})
}

// answeredProposal returns a proposal that failed before it reached the log.
func answeredProposal(err error) *Proposal {
	p := &Proposal{done: make(chan struct{}), err: err}
	close(p.done)
	return p
}

// restoreProgress says which backup is arriving, and when its last piece came.
type restoreProgress struct {
	id    restoreID
	since time.Time
}

// abandonStalledRestores makes all replicas forget a backup whose pieces have stopped
// arriving, because the sending node has gone. Until then no replica cuts its log.
func (s *Store) abandonStalledRestores(ctx context.Context) {
	for range backoff.Ticks(ctx, abandonEvery) {
		a := s.machine.restoreProgress.Load()
		if a == nil || !s.IsLeader() || time.Since(a.since) < abandonAfter {
			continue
		}
		s.cfg.Logger.Warn("aborted a restore, because the rest of the backup did not arrive; run rollcall cluster restore again", "after", abandonAfter)
		s.restores.mu.Lock()
		p := piece{kind: pieceAbort, id: a.id}
		s.propose(raft.Log{Extensions: p.encode()}) // if this fails, the next check tries again
		if s.restores.id == a.id {
			s.restores.id = restoreID{}
		}
		s.restores.mu.Unlock()
	}
}
