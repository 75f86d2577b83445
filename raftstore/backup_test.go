package raftstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
)

// backupOf returns a whole backup of s.
func backupOf(t testing.TB, s *Store) ([]byte, BackupInfo) {
	t.Helper()
	b, err := s.Backup()
	must(t, err)
	defer b.Close()
	stream, err := io.ReadAll(b)
	must(t, err)
	return stream, b.Info
}

func upload(t testing.TB, s *Store, stream []byte) *Upload {
	t.Helper()
	u, err := s.Upload(bytes.NewReader(stream))
	must(t, err)
	t.Cleanup(func() { u.Close() })
	return u
}

// proposer proposes pieces directly on this member, which must be the leader.
func (m *member) proposer() Proposer {
	return func(_ context.Context, piece []byte) (registry.Outcome, error) { return m.ProposePiece(piece).Wait() }
}

func TestOnlyAKnownLackOfSpaceRefusesBackups(t *testing.T) {
	stream, _ := backupOf(t, openSingle(t, t.TempDir()))
	for _, tt := range []struct{ unknown, want error }{{errors.ErrUnsupported, nil}, {nil, ErrNoRoom}} {
		s := openSingle(t, t.TempDir(), func(c *Config) {
			c.FreeSpace = func() (free, size uint64, err error) { return 1, 1, tt.unknown }
		})
		b, err := s.Backup()
		if err == nil {
			err = b.Close()
		}
		if !errors.Is(err, tt.want) {
			t.Errorf("Backup returned %v, want %v", err, tt.want)
		}
		u, err := s.Upload(bytes.NewReader(stream))
		if err == nil {
			err = u.Close()
		}
		if !errors.Is(err, tt.want) {
			t.Errorf("Upload returned %v, want %v", err, tt.want)
		}
	}
}

// TestABackupBecomesTheStateOfAll restores a backup. Four kinds of nodes must have its
// state: those that were there, one that was away and catches up by the log, one that
// starts again, and one that joins later.
func TestABackupBecomesTheStateOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		for _, m := range c.nodes {
			must(t, m.cfg.Dir.SetCluster("c2"))
		}
		epochs := fill(t, l.Store, 20)
		stream, info := backupOf(t, l.Store)
		if info.Leases != 20 || info.Revision != 20 || info.Bytes != int64(len(stream)) || info.Made.IsZero() {
			t.Fatalf("the backup says %+v", info)
		}
		away := "n1"
		if l == c.nodes["n1"] {
			away = "n2"
		}
		c.stop(away)
		fill2(t, l.Store, 30)
		u := upload(t, l.Store, stream)
		for range 2 {
			var own uint64
			l.View(func(r *registry.Replica, _ time.Duration) { own = r.Revision() })
			r, err := u.Send(t.Context(), "c2", l.proposer())
			must(t, err)
			revision, index, err := l.AwaitRestore(t.Context(), r)
			must(t, err)
			l.View(func(r *registry.Replica, _ time.Duration) {
				lease, ok := r.Leases().Get("default", "web-3")
				if r.Leases().Len() != 20 || r.Revision() != revision || r.Index() != index || !ok || lease.Epoch != epochs[3] || lease.Seq != 4 {
					t.Errorf("restored to %d leases at %d: %+v", r.Leases().Len(), r.Revision(), lease)
				}
			})
			if floor := uint64(time.Now().Add(-time.Minute).UnixMilli()) * 2048; revision <= own || revision < floor {
				t.Errorf("revision %d after %d, want beyond it and %d", revision, own, floor)
			}
			c.same()
			propose(t, l.Store, grant("after"), renew(epochs[3], 9))
		}
		c.open(away)
		c.same()
		for _, name := range []string{"n1", "n2", "n3"} {
			c.stop(name)
			c.open(name)
			c.same()
		}
		l = c.leader()
		trail(t, l.Store, 1)
		must(t, l.Snapshot())
		n4 := c.open("n4")
		must(t, l.AddNonvoter(n4.id, "n4"))
		c.same()
		for name := range c.nodes {
			if n := storetest.Spools(t, c.path(name)); n > 0 {
				t.Errorf("%s keeps %d spools", name, n)
			}
		}
	})
}

// fill2 grants more leases than fill did.
func fill2(t testing.TB, s *Store, n int) {
	t.Helper()
	for i := range n {
		propose(t, s, grant("later-"+string(rune('A'+i))))
	}
}

// TestARestoreDiesWithItsLeader: pieces from two terms never form a backup.
func TestARestoreDiesWithItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		old := c.leader()
		fill(t, old.Store, 5)
		stream, _ := backupOf(t, old.Store)
		fill2(t, old.Store, 5)
		u := upload(t, old.Store, stream)
		id := restoreID{1}
		for at := 0; at < len(stream); at += pieceBytes {
			p := piece{kind: pieceChunk, id: id, offset: uint64(at), data: stream[at:min(at+pieceBytes, len(stream))]}
			_, err := old.ProposePiece(p.encode()).Wait()
			must(t, err)
		}
		if err := old.Snapshot(); err == nil {
			t.Error("the log was cut while the pieces are nowhere else")
		}
		must(t, old.Transfer(c.other(old).id))
		l := c.leader()
		var refused *RefusedError
		if err := u.sendCommit(t.Context(), id, "c", l.proposer()); !errors.As(err, &refused) {
			t.Fatalf("a commit of another leader: %v", err)
		}
		c.same()
		l.View(func(r *registry.Replica, _ time.Duration) {
			if r.Leases().Len() != 10 {
				t.Errorf("%d leases, want 10", r.Leases().Len())
			}
		})
		for _, m := range c.nodes {
			must(t, m.Snapshot())
		}
		r, err := u.Send(t.Context(), "c", l.proposer())
		must(t, err)
		for _, m := range c.nodes {
			if _, _, err := m.AwaitRestore(t.Context(), r); err != nil {
				t.Error(err)
			}
		}
		c.same()
	})
}

// TestANodeStartsAmidTheRestores: a node that stops during a restore finds the pieces
// that came before in its log, even if its state DB was written in between.
func TestANodeStartsAmidTheRestores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		fill(t, l.Store, 5)
		stream, _ := backupOf(t, l.Store)
		u := upload(t, l.Store, stream)
		var other string
		for name, m := range c.nodes {
			must(t, m.cfg.Dir.SetCluster("c"))
			if m != l {
				other = name
			}
		}
		sent := 0
		r, err := u.Send(t.Context(), "c", func(ctx context.Context, piece []byte) (registry.Outcome, error) {
			if sent++; sent == 2 { // before the second piece
				propose(t, l.Store, grant("amid"))
				c.same()
				_, err := c.nodes[other].Backup() // also writes the packed renewals
				must(t, err)
				c.stop(other)
				c.open(other)
			}
			return l.proposer()(ctx, piece)
		})
		must(t, err)
		if _, _, err := l.AwaitRestore(t.Context(), r); err != nil || sent < 2 {
			t.Fatalf("%d pieces: %v", sent, err)
		}
		c.same()
		c.stop(other)
		c.open(other)
		c.same()
	})
}

// TestABackupIsCheckedWhole: a backup that is truncated anywhere, or has a flipped bit
// anywhere, is refused before anything is changed.
func TestABackupIsCheckedWhole(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 10)
	stream, info := backupOf(t, s)
	_, before := digest(s)
	step := len(stream)/199 + 1
	for i := 0; i < len(stream); i += step {
		flipped := bytes.Clone(stream)
		flipped[i] ^= 4
		for what, bad := range map[string][]byte{"torn": stream[:i], "flipped": flipped} {
			if _, err := s.Upload(bytes.NewReader(bad)); !errors.Is(err, ErrBackup) {
				t.Fatalf("%s at %d: %v", what, i, err)
			}
		}
	}
	if _, err := s.Upload(bytes.NewReader(append(bytes.Clone(stream), 0))); !errors.Is(err, ErrBackup) {
		t.Fatalf("with something behind: %v", err)
	}
	must(t, s.Snapshot())
	bins, _ := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", "state.bin"))
	snapshot, err := os.ReadFile(bins[0])
	must(t, err)
	if _, err := s.Upload(bytes.NewReader(snapshot)); !errors.Is(err, ErrBackup) {
		t.Fatalf("a snapshot of Raft's: %v", err)
	}
	if _, after := digest(s); after != before || storetest.Spools(t, path) != 0 {
		t.Fatalf("something was changed, or left: %d spools", storetest.Spools(t, path))
	}
	got, err := CheckBackup(bytes.NewReader(stream), int64(len(stream)))
	if err != nil || got != info {
		t.Fatalf("%+v, %v, want %+v", got, err, info)
	}
	head, err := ReadBackupInfo(bytes.NewReader(stream))
	if err != nil || head != info {
		t.Fatalf("%+v, %v, want %+v", head, err, info)
	}
}

// TestASoundCopyOfNonsenseIsRefused: a backup with valid checksums is refused if its
// records do not form a state.
func TestASoundCopyOfNonsenseIsRefused(t *testing.T) {
	s := openSingle(t, t.TempDir())
	fill(t, s, 3)
	stream, _ := backupOf(t, s)
	h, err := checkFrame(bytes.NewReader(stream), int64(len(stream)))
	must(t, err)
	copied := stream[h.CopyOffset() : h.CopyOffset()+int64(h.Length)]
	nonsense := bytes.Clone(copied)
	nonsense[len(nonsense)/2] ^= 1
	for _, payload := range [][]byte{nil, []byte("nothing"), nonsense[:len(nonsense)/2]} {
		h := h
		h.Length = uint64(len(payload))
		if _, err := s.Upload(bytes.NewReader(storetest.Frame(t, h, payload))); !errors.Is(err, ErrBackup) {
			t.Errorf("%d bytes: %v", len(payload), err)
		}
	}
	h.Backup = format.BackupHead{}
	if _, err := s.Upload(bytes.NewReader(storetest.Frame(t, h, copied))); !errors.Is(err, ErrBackup) {
		t.Errorf("without a backup's header: %v", err)
	}
}

// TestPiecesThatDoNotFitAreRefused: all replicas refuse them with the same answer, and
// the node keeps working.
func TestPiecesThatDoNotFitAreRefused(t *testing.T) {
	s := openSingle(t, t.TempDir())
	fill(t, s, 3)
	refusedAs := func(p piece) {
		t.Helper()
		if _, err := s.ProposePiece(p.encode()).Wait(); !errors.As(err, new(*RefusedError)) {
			t.Errorf("%+v: %v", p, err)
		}
	}
	chunk := func(id byte, at int, data string) piece {
		return piece{kind: pieceChunk, id: restoreID{id}, offset: uint64(at), data: []byte(data)}
	}
	done := func(p piece) {
		t.Helper()
		_, err := s.ProposePiece(p.encode()).Wait()
		must(t, err)
	}
	refusedAs(chunk(1, 5, "not the first"))
	done(chunk(1, 0, "first"))
	refusedAs(chunk(2, 5, "of another"))
	done(chunk(1, 0, "first"))
	refusedAs(chunk(1, 6, "a gap"))
	refusedAs(piece{kind: pieceCommit, id: restoreID{1}})
	done(chunk(3, 0, "first"))
	refusedAs(piece{kind: pieceCommit, id: restoreID{3}, commitInfo: commitInfo{length: 5, sum: 1}})
	done(chunk(4, 0, "first"))
	done(piece{kind: pieceAbort, id: restoreID{4}})
	must(t, s.Snapshot())
	propose(t, s, grant("goes-on"))
}

// TestBackupsGoOnWhileEverythingMoves: each backup shows the state at one moment, even
// while entries are applied and flushed, and snapshots are taken and restored.
func TestBackupsGoOnWhileEverythingMoves(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 50)
	stream, _ := backupOf(t, s)
	u := upload(t, s, stream)
	failed := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		var err error
		for ctx.Err() == nil && err == nil {
			var b *Backup
			if b, err = s.Backup(); err == nil {
				_, err = CheckBackup(b.file, b.Info.Bytes)
				err = errors.Join(err, b.Close())
			} else if errors.Is(err, statedb.ErrReplaced) || errors.Is(err, errReplaying) {
				err = nil
			}
		}
		failed <- err
	}()
	one := &member{Store: s}
	for range 5 {
		fill2(t, s, 20)
		must(t, s.Snapshot())
		_, err := u.Send(t.Context(), "c", one.proposer())
		must(t, err)
	}
	cancel()
	must(t, <-failed)
	must(t, s.machine.flush())
}

// TestTheLastWordIsHeard: an error of Upload.BeforeCommit ends a restore after all
// pieces were sent, and nothing is changed.
func TestTheLastWordIsHeard(t *testing.T) {
	s := openSingle(t, t.TempDir())
	must(t, s.cfg.Dir.SetCluster("c"))
	fill(t, s, 5)
	stream, _ := backupOf(t, s)
	propose(t, s, grant("later"))
	u := upload(t, s, stream)
	before, _ := digest(s)
	no, asked := errors.New("no"), 0
	u.BeforeCommit = func(context.Context) error { asked++; return no }
	if _, err := u.Send(t.Context(), "c", (&member{Store: s}).proposer()); !errors.Is(err, no) || asked != 1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
	if now, _ := digest(s); now != before {
		t.Error("something was changed")
	}
}

// TestABackupOfALongerLog: a new cluster accepts a backup with a higher index than its
// own log, continues at its own index, and starts again with that state.
func TestABackupOfALongerLog(t *testing.T) {
	old := openSingle(t, t.TempDir())
	epochs := fill(t, old, 40)
	stream, info := backupOf(t, old)
	path := t.TempDir()
	s := openSingle(t, path)
	must(t, s.cfg.Dir.SetCluster("new"))
	u, err := s.Upload(bytes.NewReader(stream))
	must(t, err)
	_, err = u.Send(t.Context(), "new", (&member{Store: s}).proposer())
	must(t, errors.Join(err, u.Close()))
	if _, index := digest(s); index >= info.Index {
		t.Fatalf("it goes on at entry %d, that of the backup was %d", index, info.Index)
	}
	for seq := range uint64(3) {
		propose(t, s, renew(epochs[0], 10+seq), grant("new-"+string(rune('a'+seq))))
		want, at := digest(s)
		must(t, s.Close())
		s = openSingle(t, path)
		if got, index := digest(s); got != want || index != at {
			t.Fatalf("digest %x at %d after a start, was %x at %d", got, index, want, at)
		}
	}
}

// TestAnAbandonedRestoreIsForgotten: the node that sent the pieces has gone, and no
// other one ends the restore. Until the replicas forget it, they do not cut their logs.
func TestAnAbandonedRestoreIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		fill(t, l.Store, 3)
		p := piece{kind: pieceChunk, id: restoreID{1}, data: []byte("the first, and the last that comes")}
		_, err := l.ProposePiece(p.encode()).Wait()
		must(t, err)
		if err := l.Snapshot(); err == nil {
			t.Error("the log was cut amid a restore")
		}
		backoff.Sleep(t.Context(), abandonAfter+2*abandonEvery)
		for name, m := range c.nodes {
			propose(t, l.Store, grant("beside-"+name))
			must(t, m.AwaitIndex(t.Context(), l.Applied()))
			must(t, m.Snapshot())
		}
	})
}

// TestOneRestoreDoesNotEndAnother: neither late pieces of one restore nor its beginning
// end another one.
func TestOneRestoreDoesNotEndAnother(t *testing.T) {
	s := openSingle(t, t.TempDir())
	fill(t, s, 3)
	stream, _ := backupOf(t, s)
	u := upload(t, s, stream)
	send := func(p piece) error {
		_, err := s.ProposePiece(p.encode()).Wait()
		return err
	}
	former := restoreID{1}
	must(t, send(piece{kind: pieceChunk, id: former, data: []byte("first")}))
	must(t, send(piece{kind: pieceAbort, id: former}))
	late := 0
	r, err := u.Send(t.Context(), "c", func(ctx context.Context, b []byte) (registry.Outcome, error) {
		out, err := s.ProposePiece(b).Wait()
		for _, p := range []piece{
			{kind: pieceChunk, id: former, offset: 5, data: []byte("second")},
			{kind: pieceCommit, id: former},
			{kind: pieceChunk, id: restoreID{2}, data: []byte("another begins")},
		} {
			if late < 3 && !errors.As(send(p), new(*RefusedError)) {
				t.Errorf("%+v was taken", p)
			}
			late++
		}
		if late == 3 {
			must(t, send(piece{kind: pieceAbort, id: former}))
		}
		return out, err
	})
	must(t, err)
	_, _, err = s.AwaitRestore(t.Context(), r)
	must(t, err)
}

// Nodes refuse a backup that they could not read. A backup with a lower rules level
// does not lower that of the cluster.
func TestBackupsAndRules(t *testing.T) {
	older, newer := openSingle(t, t.TempDir()), openSingle(t, t.TempDir())
	fill(t, older, 2)
	propose(t, newer, &registry.SetRules{Level: 1})
	fill(t, newer, 2)
	stream, info := backupOf(t, newer)
	if info.Rules != 1 {
		t.Errorf("the backup says level %d", info.Rules)
	}
	if _, err := older.Upload(bytes.NewReader(stream)); !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "upgrade them first") || !strings.Contains(err.Error(), "raise-rules") {
		t.Errorf("a cluster of level 0 takes a backup of level 1: %v", err)
	}
	stream, _ = backupOf(t, older)
	_, err := upload(t, newer, stream).Send(t.Context(), "c", func(ctx context.Context, piece []byte) (registry.Outcome, error) {
		return newer.ProposePiece(piece).Wait()
	})
	must(t, err)
	if newer.Rules() != 1 {
		t.Errorf("after the restore of an older backup the level is %d", newer.Rules())
	}
}
