package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// logExpectations lists what hashicorp/raft expects of a log store (log.go, and its
// callers). Each row runs on a store that is then closed and opened again, and must
// have the same content.
var logExpectations = []struct {
	expect      string
	do          func(*Store) error
	first, last uint64
	fails       bool
}{
	{expect: "an empty log has index 0 at both ends", do: func(*Store) error { return nil }},
	{
		expect: "entries are stored in batches", first: 1, last: 20,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 5)), s.StoreLog(storetest.Command(6, 1)), s.StoreLogs(storetest.Commands(7, 20)))
		},
	},
	{expect: "no entries are no error", do: func(s *Store) error { return s.StoreLogs(nil) }},
	{
		expect: "an empty log may begin anywhere (after a snapshot)", first: 100, last: 110,
		do: func(s *Store) error { return s.StoreLogs(storetest.Commands(100, 110)) },
	},
	{
		expect: "a gap is refused (MonotonicLogStore)", first: 1, last: 3, fails: true,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 3)), s.StoreLog(storetest.Command(5, 1)))
		},
	},
	{
		expect: "a gap within a batch is refused as a whole", first: 1, last: 3, fails: true,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 3)), s.StoreLogs([]*raft.Log{storetest.Command(4, 1), storetest.Command(6, 1)}))
		},
	},
	{
		expect: "an entry is not overwritten: Raft deletes it first", first: 1, last: 3, fails: true,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 3)), s.StoreLog(storetest.Command(3, 9)))
		},
	},
	{
		expect: "the front is cut after a snapshot", first: 2001, last: 3000,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 3000)), s.DeleteRange(1, 2000))
		},
	},
	{
		expect: "the end is cut where it conflicts, and written anew", first: 1, last: 8,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 20)), s.DeleteRange(6, 20), s.StoreLogs(storetest.Commands(6, 8)))
		},
	},
	{
		expect: "everything is cut after an installation, and the log goes on elsewhere", first: 51, last: 60,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(1, 20)), s.DeleteRange(1, 20), s.StoreLogs(storetest.Commands(51, 60)))
		},
	},
	{
		expect: "a range beyond the ends is what it covers", first: 11, last: 20,
		do: func(s *Store) error { return errors.Join(s.StoreLogs(storetest.Commands(5, 20)), s.DeleteRange(1, 10)) },
	},
	{
		expect: "a range that covers nothing is no error", first: 5, last: 9,
		do: func(s *Store) error {
			return errors.Join(s.StoreLogs(storetest.Commands(5, 9)), s.DeleteRange(1, 4), s.DeleteRange(10, 20), s.DeleteRange(7, 6))
		},
	},
	{
		expect: "a hole is refused", first: 1, last: 9, fails: true,
		do: func(s *Store) error { return errors.Join(s.StoreLogs(storetest.Commands(1, 9)), s.DeleteRange(4, 6)) },
	},
}

var testOwner = format.FileOwner{Node: "n1", Incarnation: "x"}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// verified verifies the log in a directory, with its journal.
func verified(t testing.TB, dir string) *Check {
	t.Helper()
	check := NewCheck(testOwner, 0)
	must(t, boltfile.Verify(filepath.Join(dir, FileName), check.Visit, check.Finish))
	if check.Head.JournalGeneration() != 0 {
		must(t, check.ReadJournal(dir))
	}
	return check
}

// openLog opens the log in a directory, and creates it if necessary.
func openLog(t testing.TB, dir string) *Store {
	t.Helper()
	must(t, Create(dir, testOwner))
	check := verified(t, dir)
	db, _, err := boltfile.OpenGrowable(filepath.Join(dir, FileName))
	must(t, err)
	s := New(db, check, watchdog.New())
	t.Cleanup(func() { _ = s.Close() })
	must(t, s.ReopenJournal())
	s.WantJournal(true)
	return s
}

func TestLogStoreDoesWhatRaftExpects(t *testing.T) {
	for _, e := range logExpectations {
		t.Run(e.expect, func(t *testing.T) {
			path := t.TempDir()
			s := openLog(t, path)
			if err := e.do(s); (err != nil) != e.fails {
				t.Fatalf("error %v, want one: %v", err, e.fails)
			}
			storetest.CheckLog(t, s, e.first, e.last)
			must(t, s.Close())
			storetest.CheckLog(t, openLog(t, path), e.first, e.last)
		})
	}
}

func TestStableStoreDoesWhatRaftExpects(t *testing.T) {
	path := t.TempDir()
	s := openLog(t, path)
	if v, err := s.Get([]byte("none")); err != nil || len(v) != 0 {
		t.Fatalf("a key never set: %q, %v", v, err)
	}
	if v, err := s.GetUint64([]byte("none")); err != nil || v != 0 {
		t.Fatalf("a number never set: %d, %v", v, err)
	}
	must(t, s.Set([]byte("LastVoteCand"), []byte("n2")))
	must(t, s.Set([]byte("LastVoteCand"), []byte("n3")))
	must(t, s.SetUint64([]byte("CurrentTerm"), 7))
	must(t, s.StoreLogs(storetest.Commands(1, 3)))
	must(t, s.Close())

	s = openLog(t, path)
	if v, _ := s.Get([]byte("LastVoteCand")); string(v) != "n3" {
		t.Fatalf("vote is %q", v)
	}
	if v, _ := s.GetUint64([]byte("CurrentTerm")); v != 7 {
		t.Fatalf("term is %d", v)
	}
	if _, err := s.GetUint64([]byte("LastVoteCand")); err == nil {
		t.Fatal("read a name as a number")
	}
}

// TestLogStoreLikeModel runs the same random operations on this store and on Raft's own
// store in memory.
func TestLogStoreLikeModel(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			path := t.TempDir()
			s := openLog(t, path)
			model := raft.NewInmemStore()
			for range 60 {
				switch rng.IntN(20) {
				case 0, 1:
					must(t, s.Close())
					s = openLog(t, path)
				case 2:
					must(t, s.RemoveJournal())
				}
				s.LeadsIn = func(uint64) bool { return rng.IntN(2) == 0 }
				randomStep(t, rng, s, model)
				compareLogs(t, s, model)
			}
		})
	}
}

func randomStep(t *testing.T, rng *rand.Rand, s *Store, model *raft.InmemStore) {
	first, _ := model.FirstIndex()
	last, _ := model.LastIndex()
	n := uint64(1 + rng.IntN(40))
	var low, high uint64
	switch rng.IntN(4) {
	case 0, 1:
		logs := storetest.Commands(last+1, last+n)
		must(t, errors.Join(s.StoreLogs(logs), model.StoreLogs(logs)))
		return
	case 2:
		low, high = first, min(last, first+n)
	case 3:
		low, high = max(first, last-min(last, n)), last
	}
	if last == 0 || (low == first && high == last && rng.IntN(3) > 0) {
		return // clear it only sometimes
	}
	must(t, errors.Join(s.DeleteRange(low, high), model.DeleteRange(low, high)))
}

func compareLogs(t *testing.T, s *Store, model *raft.InmemStore) {
	t.Helper()
	first, _ := model.FirstIndex()
	last, _ := model.LastIndex()
	if first > last {
		first, last = 0, 0 // this is how the model reports an empty log
	}
	if f, l := s.Bounds(); f != first || l != last {
		t.Fatalf("log is %d to %d, the model's %d to %d", f, l, first, last)
	}
	for i := first; i <= last && i > 0; i++ {
		var a, b raft.Log
		must(t, errors.Join(s.GetLog(i, &a), model.GetLog(i, &b)))
		if a.Index != b.Index || a.Term != b.Term || !bytes.Equal(a.Data, b.Data) {
			t.Fatalf("entry %d: %+v, the model's %+v", i, a, b)
		}
	}
}

func TestLogWindowAllocatesOnce(t *testing.T) {
	var w window
	var entry, got raft.Log
	allocations := testing.AllocsPerRun(10, func() {
		for range 3 * windowEntries {
			entry.Index++
			w.push(&entry)
		}
		w.cutFront(entry.Index - 10)
	})
	if !w.get(entry.Index-10, &got) || got.Index != entry.Index-10 || allocations != 0 {
		t.Fatalf("entry %d reads as %d, after %v allocations a round", entry.Index-10, got.Index, allocations)
	}
}

func TestLogWindowIsBounded(t *testing.T) {
	var w window
	for i := uint64(1); i <= 3*windowEntries; i++ {
		w.push(storetest.Command(i, 1))
	}
	if len(w.entries) > windowEntries {
		t.Fatalf("%d entries", len(w.entries))
	}
	for i := range uint64(windowEntries) { // the pieces of a restore have their bytes in the extensions
		w.push(&raft.Log{Index: 3*windowEntries + 1 + i, Extensions: make([]byte, 128<<10)})
	}
	held := 0
	for _, l := range w.entries {
		held += len(l.Data) + len(l.Extensions)
	}
	if held > WindowBytes {
		t.Fatalf("the window holds %d bytes of pieces", held)
	}
	big := &raft.Log{Index: 4*windowEntries + 1, Data: make([]byte, WindowBytes)}
	w.push(big)
	if len(w.entries) != 1 || w.bytes > WindowBytes {
		t.Fatalf("%d entries of %d bytes beside one that fills the window", len(w.entries), w.bytes)
	}
	var got raft.Log
	if !w.get(big.Index, &got) || w.get(big.Index-1, &got) || w.get(big.Index+1, &got) {
		t.Fatal("the window does not know what it holds")
	}
}

// TestReadsFromDisk reads entries that are no longer in the window.
func TestReadsFromDisk(t *testing.T) {
	s := openLog(t, t.TempDir())
	must(t, s.StoreLogs(storetest.Commands(1, windowEntries+50)))
	storetest.CheckLog(t, s, 1, windowEntries+50)
}
