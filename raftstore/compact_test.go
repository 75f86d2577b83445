package raftstore

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// sendBacklog sends messages of 50 kB, each to a mailbox of its own, and returns their acks.
func sendBacklog(t testing.TB, s *Store, from, to int) (acks []registry.Command) {
	t.Helper()
	for n := from; n < to; n++ {
		c := sendBody(n, "backlog", 50_000)
		c.ID = fmt.Sprint("box", n)
		if out := propose(t, s, c); out.Results[0].Code != core.OK {
			t.Fatalf("message %d: %v", n, out.Results[0].Code)
		}
		acks = append(acks, &registry.Ack{NS: c.NS, ID: c.ID, Messages: []mail.MessageID{c.Message}})
	}
	return acks
}

// afterCrash opens a copy of the files of an idle store, and requires the same state.
func afterCrash(t *testing.T, s *Store) *Store {
	t.Helper()
	synctest.Wait()
	path := t.TempDir()
	must(t, os.CopyFS(path, os.DirFS(s.cfg.Dir.Path())))
	again := openSingle(t, path)
	want, _ := digest(s)
	if got, _ := digest(again); got != want {
		t.Fatalf("the digest is %x after a crash, and was %x", got, want)
	}
	return again
}

// The compactions call checkSpace after they have begun to read, so tests use it to write meanwhile.
func TestCompactionKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	for _, backlog := range []int{1, 200} { // 200 need several transactions and rounds
		synctest.Test(t, func(t *testing.T) {
			s := openSingle(t, t.TempDir())
			propose(t, s, &registry.SetRules{Level: core.LatestRules})
			epochs := fill(t, s, 10)
			propose(t, s, send(1), send(2))
			must(t, s.Snapshot())
			must(t, s.stateDB.Compact(t.Context(), func(uint64) error {
				propose(t, s, ack(1), send(3), renew(epochs[0], 50), &registry.Evict{NS: "default", ID: "web-1"})
				sendBacklog(t, s, 1000, 1000+backlog)
				return s.Snapshot() // also replaces the packed renewals
			}))
			afterCrash(t, s).machine.hasBody(t, 3, true)
			must(t, s.log.Compact(t.Context(), func(uint64) error {
				sendBacklog(t, s, 2000, 2000+backlog)
				must(t, s.log.Set([]byte("value"), []byte("new")))
				propose(t, s, send(4)) // only in the journal
				return nil
			}))
			propose(t, s, send(5))
			again := afterCrash(t, s)
			for n := 1; n <= 5; n++ {
				again.machine.hasBody(t, n, n != 1)
			}
			if value, _ := again.log.Get([]byte("value")); string(value) != "new" {
				t.Errorf("Raft's value is %q", value)
			}
		})
	}
}

func TestCompactionsBesideWritersAndReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, t.TempDir())
		const messages = 300
		var writer sync.WaitGroup
		done := make(chan struct{})
		writer.Go(func() {
			defer close(done)
			for n := range messages {
				propose(t, s, send(n))
				must(t, s.machine.flush())
				s.machine.hasBody(t, n/2, true)
			}
		})
		fits := func(uint64) error { return nil }
		for running := true; running; {
			if err := errors.Join(s.stateDB.Compact(t.Context(), fits), s.log.Compact(t.Context(), fits)); err != nil {
				t.Error(err)
			}
			select {
			case <-done:
				running = false
			default:
			}
		}
		writer.Wait()
		again := afterCrash(t, s)
		for n := range messages {
			again.machine.hasBody(t, n, true)
		}
	})
}

func TestANodeOutlivesTheDeletionOfACompactedCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		s.disk.Inject(func(op string) error {
			if strings.HasPrefix(op, "compact") {
				return durable.RemoveSpools(path)
			}
			return nil
		})
		fits := func(uint64) error { return nil }
		for _, err := range []error{s.stateDB.Compact(t.Context(), fits), s.log.Compact(t.Context(), fits)} {
			if !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the compaction ended with %v", err)
			}
		}
		must(t, s.disk.WriteError())
		propose(t, s, send(1))
		afterCrash(t, s).machine.hasBody(t, 1, true)
	})
}

func TestCompactionDoesNotUndoAnInstalledSnapshot(t *testing.T) {
	source, m := newMachine(t), newMachine(t)
	source.apply(t, 9, send(1))
	snapshot, err := source.snapshot(forRaft)
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Stream(&stream))
	err = m.stateDB.Compact(t.Context(), func(uint64) error { return m.restoreSnapshot(&stream, 0) })
	if !errors.Is(err, statedb.ErrReplaced) || storetest.Spools(t, m.stateDB.Dir()) != 0 {
		t.Errorf("the compaction ended with %v", err)
	}
	m.hasBody(t, 1, true)
}

func TestABackupOutlivesACompaction(t *testing.T) {
	m := newMachine(t)
	m.apply(t, 1, send(1))
	snapshot, err := m.snapshot(forBackup)
	must(t, err)
	defer snapshot.Release()
	m.apply(t, 2, ack(1))
	must(t, m.flush())
	must(t, m.stateDB.Compact(t.Context(), func(uint64) error { return nil }))
	var stream sink
	must(t, snapshot.Stream(&stream))
	other := newMachine(t)
	must(t, other.restoreSnapshot(&stream, 0))
	other.hasBody(t, 1, true)
}
