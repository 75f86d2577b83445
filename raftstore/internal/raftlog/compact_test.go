package raftlog

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

func TestLogCompactionYieldsToDeletions(t *testing.T) {
	other := storetest.Large(5, 1)
	other.Term++
	for name, change := range map[string]func(*Store) error{
		"front":    func(s *Store) error { return s.DeleteRange(1, 2) },
		"back":     func(s *Store) error { return s.DeleteRange(4, 5) },
		"all":      func(s *Store) error { return s.DeleteRange(1, 5) },
		"conflict": func(s *Store) error { return errors.Join(s.DeleteRange(5, 5), s.StoreLogs([]*raft.Log{other})) },
	} {
		dir := t.TempDir()
		s := openLog(t, dir)
		s.WantJournal(false) // the copy must contain the entries that are deleted
		for i := range uint64(5) {
			must(t, s.StoreLog(storetest.Large(i+1, 1)))
		}
		err := s.Compact(t.Context(), func(uint64) error { return change(s) })
		if n := storetest.Spools(t, dir); !errors.Is(err, boltfile.ErrOvertaken) || n != 0 {
			t.Errorf("%s: %v, and %d spools are left", name, err, n)
		}
		must(t, s.Compact(t.Context(), func(uint64) error { return nil }))
		if s.db.NoSync {
			t.Error("the compacted database is not synced")
		}
		verified(t, dir)
	}
}
