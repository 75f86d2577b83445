package registry_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/record"
)

// leaseStateDB is a flushed state of n leases, and packed renewals of them.
func leaseStateDB(t *testing.T, n int) (d *testbed.Disk, renewals []byte) {
	t.Helper()
	b := testbed.NewBench(t)
	for i := range n {
		b.Grant(fmt.Sprint(i))
	}
	d = &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(b.R.State)
	return d, b.R.Renewals()
}

func leaseName(epoch uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{byte(record.KindLease)}, epoch))
}

// TestLoadRefusesLeases: a load refuses two leases of an id, a lease of epoch 0, and a
// lease after the packed renewals.
func TestLoadRefusesLeases(t *testing.T) {
	d, renewals := leaseStateDB(t, 3)
	if _, err := d.Load(); err != nil {
		t.Fatal(err)
	}
	for what, name := range map[string]string{"an id twice": leaseName(9), "epoch 0": leaseName(0)} {
		again, _ := leaseStateDB(t, 3)
		again.Records[name] = again.Records[leaseName(2)]
		if _, err := again.Load(); !errors.Is(err, record.ErrInconsistent) {
			t.Errorf("%s: %v, want %v", what, err, record.ErrInconsistent)
		}
	}
	late := NewReplica("n1")
	for name, value := range d.Records {
		if name != leaseName(2) {
			if err := late.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := late.LoadRenewals(renewals); err != nil {
		t.Fatal(err)
	}
	if err := late.Load(record.KindLease, []byte(leaseName(2)[1:]), d.Records[leaseName(2)]); err != nil {
		t.Fatal(err)
	}
	if err := late.Loaded(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("a lease after the renewals: %v, want %v", err, record.ErrInconsistent)
	}
}

// Every state can be restarted by an entry with a lower or a higher index than its own.
// It is consistent then, its state DB has the same state, and it continues like any other.
func TestAnyStateRestarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &testbed.Disk{Records: make(map[string][]byte)}
		r := NewReplica("n1")
		for i := range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := testbed.DrawEntry(t, r.Revision())
			r.Apply(Position{Index: uint64(i) + 1, Term: 1}, &e, 0)
		}
		d.Flush(r.State)
		d.Renewals = r.Renewals()
		at := Position{Index: rapid.Uint64Range(1, 100).Draw(t, "index"), Term: 3}
		floor := rapid.Uint64Range(0, 1000).Draw(t, "revision")
		again, err := d.Restarted(Restoration{At: at, Revision: floor, Wall: 5, ClusterID: "c2"})
		if err != nil {
			t.Fatal(err)
		}
		if again.Revision() != max(floor, r.Revision()+1) || again.Leases().Len() != r.Leases().Len()-r.Locks().CountContenders() || again.Index() != at.Index {
			t.Fatalf("revision %d of %d, %d leases of %d", again.Revision(), r.Revision(), again.Leases().Len(), r.Leases().Len())
		}
		if err := testbed.Audit(again); err != nil {
			t.Fatal(err)
		}
		d.Flush(again.State)
		d.Renewals = again.Renewals()
		e := testbed.DrawEntry(t, again.Revision())
		next := Position{Index: at.Index + 1, Term: 3}
		again.Apply(next, &e, 0)
		d.Log = []testbed.Logged{{At: next, Data: e.Append(nil), Digest: again.Digest(), Services: testbed.Services(again)}}
		if _, err := d.Load(); err != nil {
			t.Fatal(err)
		}
	})
}

// Epochs and offsets that were given after the backup are not given again, even if it is
// restored twice.
func TestRestartGivesNothingAgain(t *testing.T) {
	b := testbed.NewBench(t)
	first := b.Grant("a")
	b.SendMany(2)
	backup := b.Saved()
	lost := b.Grant("b")
	b.Send(testbed.NewSend(3))
	b.Send(testbed.NewSend(4))
	for range 2 {
		own := b.R.Revision()
		b.Restart(backup, Restoration{Revision: own + 1, ClusterID: "c"})
		if got := b.Beat(first, 9); got.Code != core.OK {
			t.Fatalf("a's own epoch is refused: %+v", got)
		}
		if got := b.Beat(lost, 9); got.Code != core.NotFound {
			t.Fatalf("an epoch of after the backup: %+v", got)
		}
		b.Reads(0, 1, 2)
		if m := b.Send(testbed.NewSend(9)); m.Offset <= 4 || m.Offset <= own {
			t.Fatalf("offset %d was given before, at revision %d", m.Offset, own)
		}
		if m := b.Send(&Send{NS: "ns", ID: "new", Message: testbed.MessageID(1), TTL: 1000}); m.Offset <= own {
			t.Fatalf("a new mailbox begins at %d", m.Offset)
		}
		if epoch := b.Grant("b"); epoch <= own || epoch <= lost {
			t.Fatalf("epoch %d again, at revision %d", epoch, own)
		}
		b.Check()
	}
}

// Every watch from before the restore is told compacted.
func TestRestartCompactsTheWatches(t *testing.T) {
	b := testbed.NewBench(t)
	b.Grant("a")
	backup := b.Saved()
	for range 5 {
		b.Grant("b")
	}
	own := b.R.Revision()
	b.Restart(backup, Restoration{Revision: own + 1, Wall: 9_000_000, ClusterID: "c"})
	for after := range own + 1 {
		if _, kept := b.R.History().EventsAfter(after, 10); kept {
			t.Fatalf("events after %d are told, though they were of another past", after)
		}
	}
	b.Grant("c")
	if events, kept := b.R.History().EventsAfter(own+1, 10); !kept || len(events) != 1 {
		t.Fatalf("%d events after the restart, %v", len(events), kept)
	}
	if _, kept := b.R.History().RevisionAt(8_000_000); kept {
		t.Fatal("the past is told as if it had been that of the backup")
	}
}
