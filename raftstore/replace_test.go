package raftstore

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"testing"
	"weak"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/registry"
)

// streamOf returns a snapshot or a backup of a state with one lease, and the digest of that state.
func streamOf(t *testing.T, p purpose) (*sink, uint64) {
	t.Helper()
	source := newMachine(t)
	source.apply(t, 9, grant("new"))
	snapshot, err := source.snapshot(p)
	must(t, err)
	defer snapshot.Release()

	stream := new(sink)
	must(t, snapshot.Persist(stream))
	return stream, source.replica.Digest()
}

func TestOldReplicaGoesFirstOnlyIfMemoryIsShort(t *testing.T) {
	for name, c := range map[string]struct {
		limit    memory.Limit
		wantKept bool
	}{
		"no limit": {limit: 0, wantKept: true},
		"plenty":   {limit: 1 << 40, wantKept: true},
		"short":    {limit: 1 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			stream, want := streamOf(t, forRaft)
			m := newMachine(t)
			m.memory = c.limit
			m.apply(t, 1, grant("old"))
			old := weak.Make(m.replica)

			var kept bool // during the last load
			a := m.newInstallRequest()
			a.source = stream
			a.newReplica = func() *registry.Replica {
				runtime.GC()
				kept = old.Value() != nil
				return m.newReplica()
			}
			next, err := m.prepare(a)
			must(t, err)
			must(t, m.replaceState(next, 9, 1, nil))
			must(t, m.flush())

			if kept != c.wantKept {
				t.Errorf("got the old replica in memory during the load: %v, want %v", kept, c.wantKept)
			}
			stored := registry.NewReplica("n1")
			must(t, m.stateDB.Load(stored))
			if m.replica.Digest() != want || stored.Digest() != want {
				t.Errorf("got the digests %x in memory and %x on disk, want %x", m.replica.Digest(), stored.Digest(), want)
			}
		})
	}
}

func TestFailedLoadInPlaceStopsTheNodeWithItsOldState(t *testing.T) {
	stream, _ := streamOf(t, forRaft)
	m := newMachine(t)
	m.memory = 1 << 10
	m.apply(t, 1, grant("old"))
	want := m.replica.Digest()

	a := m.newInstallRequest()
	a.source = stream
	next, err := m.prepare(a)
	must(t, err)
	must(t, next.file.Close())

	if err := m.replaceState(next, 9, 1, nil); err == nil || m.broken == nil {
		t.Errorf("got the error %v, and stopped with %v, want both", err, m.broken)
	}
	if got := m.replica.Digest(); got != want {
		t.Errorf("got the digest %x, want %x", got, want)
	}
}

func TestBackupBeyondTheMemoryIsRefused(t *testing.T) {
	stream, _ := streamOf(t, forBackup)
	backup, err := io.ReadAll(stream)
	must(t, err)

	for limit, want := range map[memory.Limit]error{1 << 10: ErrNoMemory, 1 << 40: nil} {
		if _, err := checkBackupWithin(bytes.NewReader(backup), int64(len(backup)), limit); !errors.Is(err, want) {
			t.Errorf("limit %d: got %v, want %v", limit, err, want)
		}
	}
}
