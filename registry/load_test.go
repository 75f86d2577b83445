package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/record"
)

// leaseImage is a flushed state of n leases, and packed renewals of them.
func leaseImage(t *testing.T, n int) (d *disk, renewals []byte) {
	t.Helper()
	b := newBench(t)
	for i := range n {
		b.grant(fmt.Sprint(i))
	}
	d = &disk{records: make(map[string][]byte)}
	d.flush(b.r.State)
	return d, b.r.Renewals()
}

func leaseName(epoch uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{byte(record.KindLease)}, epoch))
}

// TestLoadRefusesLeases: a load refuses two leases of an id, a lease of epoch 0, and a
// lease after the packed renewals.
func TestLoadRefusesLeases(t *testing.T) {
	d, renewals := leaseImage(t, 3)
	if _, err := d.load(); err != nil {
		t.Fatal(err)
	}
	for what, name := range map[string]string{"an id twice": leaseName(9), "epoch 0": leaseName(0)} {
		again, _ := leaseImage(t, 3)
		again.records[name] = again.records[leaseName(2)]
		if _, err := again.load(); !errors.Is(err, record.ErrInconsistent) {
			t.Errorf("%s: %v, want %v", what, err, record.ErrInconsistent)
		}
	}
	late := newState()
	for name, value := range d.records {
		if name != leaseName(2) {
			if err := late.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := late.LoadRenewals(renewals); err != nil {
		t.Fatal(err)
	}
	if err := late.Load(record.KindLease, []byte(leaseName(2)[1:]), d.records[leaseName(2)]); err != nil {
		t.Fatal(err)
	}
	if err := late.Loaded(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("a lease after the renewals: %v, want %v", err, record.ErrInconsistent)
	}
}

// restarted loads the image of a disk and makes it the state of a cluster.
func (d *disk) loaded() (*Replica, error) {
	r := NewReplica("n1")
	for name, value := range d.records {
		if err := r.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
			return nil, err
		}
	}
	if d.renewals != nil {
		if err := r.LoadRenewals(d.renewals); err != nil {
			return nil, err
		}
	}
	return r, r.Loaded()
}

// restarted returns the replica that the disk holds, restarted by a restoration.
func (d *disk) restarted(c Restoration) (*Replica, error) {
	r, err := d.loaded()
	if err == nil {
		r.Restart(c)
	}
	return r, err
}

// Every state can be restarted by an entry with a lower or a higher index than its own.
// It is consistent then, its image has the same state, and it continues like any other.
func TestAnyStateRestarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &disk{records: make(map[string][]byte)}
		r := NewReplica("n1")
		for i := range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := drawEntry(t, r.Revision())
			r.Apply(Position{Index: uint64(i) + 1, Term: 1}, &e, 0)
		}
		d.flush(r.State)
		d.renewals = r.Renewals()
		at := Position{Index: rapid.Uint64Range(1, 100).Draw(t, "index"), Term: 3}
		floor := rapid.Uint64Range(0, 1000).Draw(t, "revision")
		again, err := d.restarted(Restoration{At: at, Revision: floor, Wall: 5, ClusterID: "c2"})
		if err != nil {
			t.Fatal(err)
		}
		if again.Revision() != max(floor, r.Revision()+1) || again.Leases().Len() != r.Leases().Len()-r.locks.CountContenders() || again.Index() != at.Index {
			t.Fatalf("revision %d of %d, %d leases of %d", again.Revision(), r.Revision(), again.Leases().Len(), r.Leases().Len())
		}
		if err := audit(again.State); err != nil {
			t.Fatal(err)
		}
		d.flush(again.State)
		d.renewals = again.Renewals()
		e := drawEntry(t, again.Revision())
		next := Position{Index: at.Index + 1, Term: 3}
		again.Apply(next, &e, 0)
		d.log = []logged{{next, e.Append(nil), again.Digest(), services(again.State)}}
		if _, err := d.load(); err != nil {
			t.Fatal(err)
		}
	})
}

// restart gives a bench the state that its replica had when it was saved.
func (b *bench) restart(d *disk, c Restoration) {
	b.t.Helper()
	b.at.Index++
	c.At = b.at
	r, err := d.restarted(c)
	if err != nil {
		b.t.Fatal(err)
	}
	b.r = r
}

func (b *bench) saved() *disk {
	d := &disk{records: make(map[string][]byte)}
	d.flush(b.r.State)
	d.renewals = b.r.Renewals()
	return d
}

// Epochs and offsets that were given after the backup are not given again, even if it is
// restored twice.
func TestRestartGivesNothingAgain(t *testing.T) {
	b := newBench(t)
	first := b.grant("a")
	b.sendMany(2)
	backup := b.saved()
	lost := b.grant("b")
	b.send(newSend(3))
	b.send(newSend(4))
	for range 2 {
		own := b.r.Revision()
		b.restart(backup, Restoration{Revision: own + 1, ClusterID: "c"})
		if got := b.beat(first, 9); got.Code != core.OK {
			t.Fatalf("a's own epoch is refused: %+v", got)
		}
		if got := b.beat(lost, 9); got.Code != core.NotFound {
			t.Fatalf("an epoch of after the backup: %+v", got)
		}
		b.reads(0, 1, 2)
		if m := b.send(newSend(9)); m.Offset <= 4 || m.Offset <= own {
			t.Fatalf("offset %d was given before, at revision %d", m.Offset, own)
		}
		if m := b.send(&Send{NS: "ns", ID: "new", Message: messageID(1), TTL: 1000}); m.Offset <= own {
			t.Fatalf("a new mailbox begins at %d", m.Offset)
		}
		if epoch := b.grant("b"); epoch <= own || epoch <= lost {
			t.Fatalf("epoch %d again, at revision %d", epoch, own)
		}
		b.check()
	}
}

// Every watch from before the restore is told compacted.
func TestRestartCompactsTheWatches(t *testing.T) {
	b := newBench(t)
	b.grant("a")
	backup := b.saved()
	for range 5 {
		b.grant("b")
	}
	own := b.r.Revision()
	b.restart(backup, Restoration{Revision: own + 1, Wall: 9_000_000, ClusterID: "c"})
	for after := range own + 1 {
		if _, kept := b.r.History().EventsAfter(after, 10); kept {
			t.Fatalf("events after %d are told, though they were of another past", after)
		}
	}
	b.grant("c")
	if events, kept := b.r.History().EventsAfter(own+1, 10); !kept || len(events) != 1 {
		t.Fatalf("%d events after the restart, %v", len(events), kept)
	}
	if _, kept := b.r.History().RevisionAt(8_000_000); kept {
		t.Fatal("the past is told as if it had been that of the backup")
	}
}

// A burial or a hold that was decided before the restore has no effect after it, even if
// epoch, seq and term are the same.
func TestRestartVoidsTheJudgements(t *testing.T) {
	b := newBench(t)
	b.applyOne(&Serve{Term: 1, ClusterID: "c"})
	epoch := b.grant("a")
	disk := b.saved()
	b.restart(disk, Restoration{ClusterID: "c"})
	disk.flush(b.r.State)
	disk.renewals = b.r.Renewals()
	expire := &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: epoch}}}
	for range 2 { // after the entry, and after another start of the process
		if r, _ := b.applyOne(expire); r.Code != core.WrongTerm || b.r.Leases().Len() != 1 {
			t.Fatalf("an old judgement: %+v", r)
		}
		if r, _ := b.applyOne(&Hold{Term: 1, NS: "ns", MaxMS: 1, RestMS: 1, Expirations: expire.Expirations}); r.Code != core.WrongTerm {
			t.Fatalf("an old hold: %+v", r)
		}
		var err error
		if b.r, err = disk.load(); err != nil {
			t.Fatal(err)
		}
	}
	b.applyOne(&Serve{Term: 1, ClusterID: "c"})
	if r, _ := b.applyOne(expire); r.Affected != 1 {
		t.Fatalf("the judge of after: %+v", r)
	}
}
