package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

// newMachine returns a state machine with a new state DB, without Raft.
func newMachine(t testing.TB) *machine {
	t.Helper()
	return newMachineIn(openDir(t, t.TempDir()))
}

func newMachineIn(d *datadir.Dir) *machine {
	return &machine{
		node: "n1", start: time.Now(), stateDB: d.StateDB(), replica: registry.NewReplica("n1"),
		clusterID: func() string { return "" }, flushBytes: 8 << 20,
	}
}

func (m *machine) apply(t testing.TB, index uint64, commands ...registry.Command) registry.Outcome {
	t.Helper()
	switch r := m.Apply(&raft.Log{Index: index, Term: 1, Data: entry(commands...)}).(type) {
	case *registry.Outcome:
		return *r
	default:
		t.Fatalf("entry %d: %v", index, r)
		return registry.Outcome{}
	}
}

// sink is a raft.SnapshotSink in memory.
type sink struct{ bytes.Buffer }

func (*sink) ID() string    { return "memory" }
func (*sink) Cancel() error { return nil }
func (*sink) Close() error  { return nil }

// TestSnapshotIsOfItsIndex: changes that are applied and flushed after the capture are
// not in the snapshot, even if it is copied later.
func TestSnapshotIsOfItsIndex(t *testing.T) {
	m := newMachine(t)
	epoch := m.apply(t, 1, grant("a")).Results[0].Lease.Epoch
	m.apply(t, 2, renew(epoch, 7))
	want := m.replica.Digest()
	snapshot, err := m.Snapshot()
	must(t, err)
	m.apply(t, 3, grant("b"), renew(epoch, 8))
	must(t, m.flush())
	m.apply(t, 4, &registry.Evict{NS: "default", ID: "a"})
	must(t, m.flush())

	var stream sink
	must(t, snapshot.Persist(&stream))
	snapshot.Release()
	other := newMachine(t)
	must(t, other.Restore(io.NopCloser(&stream)))
	if other.replica.Digest() != want || other.replica.Index() != 2 || other.applied.Load() != 2 {
		t.Fatalf("restored to index %d, digest %x, want 2, %x", other.replica.Index(), other.replica.Digest(), want)
	}
	if l, ok := other.replica.Leases().Get("default", "a"); !ok || l.Seq != 7 {
		t.Fatalf("lease a is %+v, %v", l, ok)
	}
}

// TestRestoredReplicaIsProtected: the protection rules also apply to the replica after
// a restore.
func TestRestoredReplicaIsProtected(t *testing.T) {
	source, m := newMachine(t), newMachine(t)
	m.protect = []expiry.Protection{{NS: "default", Threshold: 0.5, MinPopulation: 2, MaxHold: time.Hour, Window: time.Minute}}
	source.apply(t, 1, grant("a"), grant("b"))
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Persist(&stream))
	must(t, m.Restore(io.NopCloser(&stream)))
	m.replica.Expiry().Lead(1)
	out := m.replica.Apply(registry.Position{Index: 2, Term: 1}, &registry.Entry{
		Proposer: "n1", Commands: []registry.Command{&registry.Serve{Term: 1, ClusterID: "c"}},
	}, m.monotonicNow())
	if out.Results[0].Code != core.OK {
		t.Fatalf("serve: %+v", out.Results[0])
	}
	for mono, end := m.monotonicNow(), m.monotonicNow()+time.Hour; mono < end; mono += expiry.TickEvery {
		m.replica.Expiry().Tick(mono)
		bury, hold := m.replica.Decide(mono, 10, m.replica.Expiry().ListOverdue(mono, 10))
		if bury != nil {
			t.Fatal("buried without regard to the rules")
		}
		if hold != nil {
			return
		}
	}
	t.Fatal("nobody is held")
}

// TestNoSnapshotDuringReplay: during a replay the state DB is newer than the replayed
// entries, so the packed renewals would be stored with an index that they do not cover.
func TestNoSnapshotDuringReplay(t *testing.T) {
	logs := []*raft.Log{
		{Index: 1, Term: 1, Data: entry(grant("a"))},
		{Index: 2, Term: 1, Data: entry(renew(1, 1), grant("b"))},
	}
	m := newMachine(t)
	m.ApplyBatch(logs)
	must(t, m.flush())
	again := newMachine(t)
	must(t, m.stateDB.Load(again.replica))
	again.ApplyBatch(logs[:1])
	if _, err := again.Snapshot(); !errors.Is(err, errReplaying) {
		t.Fatalf("got %v", err)
	}
	again.ApplyBatch(logs[1:])
	snapshot, err := again.Snapshot()
	must(t, err)
	snapshot.Release()
	if again.replica.Digest() != m.replica.Digest() {
		t.Fatal("the digests differ")
	}
	if l, ok := again.replica.Leases().Get("default", "a"); !ok || l.Seq != 1 {
		t.Fatalf("lease a is %+v, %v", l, ok)
	}
}

// TestRestoreDropsWhatWaits: changes of the old state are not written into the new
// state DB, and a snapshot of the old state fails.
func TestRestoreDropsWhatWaits(t *testing.T) {
	source, m := newMachine(t), newMachine(t)
	source.apply(t, 9, grant("new"))
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Persist(&stream))

	m.apply(t, 1, grant("old"))
	old, err := m.Snapshot()
	must(t, err)
	defer old.Release()
	must(t, m.Restore(io.NopCloser(&stream)))
	if err := old.Persist(new(sink)); !errors.Is(err, statedb.ErrReplaced) {
		t.Fatalf("got %v", err)
	}
	r := registry.NewReplica("n1")
	must(t, m.stateDB.Load(r))
	if r.Digest() != source.replica.Digest() || r.Leases().Len() != 1 {
		t.Fatalf("the state DB holds %d leases", r.Leases().Len())
	}
}

// TestFlushAmidARestore: a flush after the new file is in place, and before the new
// replica is, must not write changes of the old replica into that file.
func TestFlushAmidARestore(t *testing.T) {
	source, m := newMachine(t), newMachine(t)
	source.apply(t, 9, grant("new"))
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Persist(&stream))

	m.apply(t, 1, grant("old"))
	m.setReplacing(true)
	next, err := m.prepare(installRequest{source: &stream, newReplica: m.newReplica})
	must(t, err)
	must(t, m.stateDB.Replace(next.file, func() {
		m.captureChanges()
		m.setReplica(next.replica, next.header.Index, next.header.Term, nil)
	}))
	m.setReplacing(false)
	must(t, m.flush())
	r := registry.NewReplica("n1")
	must(t, m.stateDB.Load(r))
	if r.Digest() != source.replica.Digest() || r.Leases().Len() != 1 {
		t.Fatalf("the state DB holds %d leases", r.Leases().Len())
	}
}

func TestMassExpiryPostponesFlushes(t *testing.T) {
	m := newMachine(t)
	var grants []registry.Command
	for i := range massExpiry + 1 {
		grants = append(grants, grant(fmt.Sprint("lease-", i)))
	}
	var burials []expiry.Expiration
	for _, r := range m.apply(t, 1, grants...).Results {
		burials = append(burials, expiry.Expiration{Epoch: r.Lease.Epoch})
	}
	if m.apply(t, 2, &registry.Expire{Term: 1, Expirations: burials[:1]}); m.postponesFlush() {
		t.Error("one expiry postpones the flush")
	}
	m.apply(t, 3, &registry.Expire{Term: 1, Expirations: burials[1:]})
	if m.start = time.Now().Add(time.Hour); !m.postponesFlush() { // the clock must not matter here
		t.Error("a mass expiry does not postpone the flush")
	}
	m.captureChanges()
	if m.flushBytes = m.stateDB.QueuedBytes() / 3; !m.postponesFlush() {
		t.Error("the flush is not postponed while three times FlushBytes wait")
	}
	if m.flushBytes = m.stateDB.QueuedBytes() * 2 / 7; m.postponesFlush() {
		t.Error("the flush is postponed close to the size at which it holds up Raft")
	}
	m.flushBytes, m.start = 8<<20, time.Now().Add(-time.Hour)
	if m.postponesFlush() {
		t.Error("the flush is postponed after the mass expiry")
	}
}

// TestSlowFlushHoldsBack: when too many changes wait, the goroutine that applies
// entries writes them itself.
func TestSlowFlushHoldsBack(t *testing.T) {
	m := newMachine(t)
	m.flushBytes = 1000
	nudged := 0
	m.requestFlush = func() { nudged++ }
	for i := range uint64(500) {
		m.apply(t, i+1, grant(fmt.Sprint("lease-", i)))
		if size := m.replica.FlushSize() + m.stateDB.QueuedBytes(); size > 5*m.flushBytes {
			t.Fatalf("%d bytes wait", size)
		}
	}
	if nudged == 0 || m.stateDB.Index() == 0 {
		t.Fatalf("nudged %d times, flushed to %d", nudged, m.stateDB.Index())
	}
}

func TestConfigurationEntriesCount(t *testing.T) {
	m := newMachine(t)
	m.apply(t, 1, grant("a"))
	if r := m.ApplyBatch([]*raft.Log{{Index: 2, Term: 1, Type: raft.LogConfiguration}}); r[0] != nil {
		t.Fatalf("got %v", r)
	}
	if m.applied.Load() != 2 {
		t.Fatalf("applied %d", m.applied.Load())
	}
}

func TestOutcomesComeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var indexes []uint64
		s := openSingle(t, t.TempDir(), func(c *Config) {
			c.OnApply = func(out registry.Outcome) { indexes = append(indexes, out.Index) }
		})
		var waiting []*Proposal
		for i := range 50 {
			waiting = append(waiting, s.Propose(entry(grant(fmt.Sprint(i)))))
		}
		var last uint64
		for i, p := range waiting {
			out, err := p.Wait()
			must(t, err)
			if out.Index <= last || out.Results[0].Lease.ID != fmt.Sprint(i) {
				t.Fatalf("proposal %d is entry %d after %d", i, out.Index, last)
			}
			last = out.Index
		}
		must(t, s.Close())
		if !slices.IsSorted(indexes) || len(indexes) != 50 {
			t.Fatalf("outcomes of %v", indexes)
		}
	})
}

func TestJudgeChangesTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, t.TempDir())
		s.WithWriteLock(func(r *registry.Replica, mono time.Duration) {
			r.Expiry().Tick(mono)
			r.Expiry().Lead(s.Term())
		})
		propose(t, s, &registry.Serve{Term: s.Term(), ClusterID: "c1"})
		s.View(func(r *registry.Replica, _ time.Duration) {
			if term, ok := r.Expiry().Serving(); !ok || term != s.Term() {
				t.Errorf("serves %v in term %d", ok, term)
			}
		})
		if s.FreeSpaceLow() {
			t.Log("the disk of this machine is nearly full")
		}
		must(t, s.Close())
	})
}
