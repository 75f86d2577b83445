package registry_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// A node that is killed at any moment and started again reaches the same state at the
// same index, whatever was flushed and whenever renewals were packed.
func TestStateDBAndLogMakeTheSameState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &testbed.Disk{Records: make(map[string][]byte)}
		r := NewReplica("n1")
		for i := range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := testbed.DrawEntry(t, r.Revision())
			data := e.Append(nil)
			at := Position{Index: uint64(i) + 1, Term: 1}
			r.Apply(at, &e, 0)
			d.Log = append(d.Log, testbed.Logged{At: at, Data: data, Digest: r.Digest(), Services: testbed.Services(r)})
			switch rapid.IntRange(0, 9).Draw(t, "then") {
			case 0, 1, 2:
				d.Flush(r.State)
			case 3:
				d.Flush(r.State)
				d.Renewals = r.Renewals()
			case 4:
				again, err := d.Load()
				if err != nil {
					t.Fatal(err)
				}
				r = again
			}
		}
		if _, err := d.Load(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestFlushHandsOutOnlyWhatChanged(t *testing.T) {
	b := testbed.NewBench(t)
	count := func() map[record.Kind][2]int {
		n := make(map[record.Kind][2]int)
		b.R.Flush(func(kind record.Kind, _, value []byte) {
			c := n[kind]
			if value == nil {
				c[1]++
			} else {
				c[0]++
			}
			n[kind] = c
		})
		return n
	}
	stays := b.Grant("stays")
	short := b.Grant("short")
	b.ApplyOne(&Leave{NS: "ns", ID: "short", Epoch: short})
	if b.R.FlushSize() == 0 {
		t.Error("nothing to flush after a grant")
	}
	// One service record is that of the leases without one.
	want := map[record.Kind][2]int{record.KindMeta: {2, 0}, record.KindLease: {1, 0}, record.KindEndRecord: {1, 0}, record.KindEvent: {3, 0}}
	if got := count(); !reflect.DeepEqual(got, want) {
		t.Errorf("first flush: %v, want %v", got, want)
	}
	b.Beat(stays, 1)
	if got := count(); !reflect.DeepEqual(got, map[record.Kind][2]int{record.KindMeta: {1, 0}}) {
		t.Errorf("flush after a renewal: %v", got)
	}
	b.ApplyOne(&Evict{NS: "ns", ID: "stays"})
	want = map[record.Kind][2]int{record.KindMeta: {1, 1}, record.KindLease: {0, 1}, record.KindEndRecord: {1, 0}, record.KindEvent: {1, 0}}
	if got := count(); !reflect.DeepEqual(got, want) {
		t.Errorf("flush after the end: %v, want %v", got, want)
	}
	if n := b.R.FlushSize(); n != 0 {
		t.Errorf("FlushSize is %d after a flush", n)
	}
}

var slot = regexp.MustCompile(`"Slot":\d+`)

// applyToTwins applies one random log to two replicas. One of them is flushed at random points,
// and sometimes loaded again from its state DB and the log. Both must have the same outcomes
// and states after every entry. A replica that was loaded from a state DB must make the
// same state DB again.
func applyToTwins(t *rapid.T) {
	straight, again := NewReplica("n1"), NewReplica("n1")
	d := &testbed.Disk{Records: make(map[string][]byte)}
	for i := range rapid.IntRange(1, 60).Draw(t, "entries") {
		at := Position{Index: uint64(i) + 1, Term: 1}
		entry := testbed.DrawEntry(t, straight.Revision())
		data := entry.Append(nil)
		one, err := DecodeEntry(data)
		if err != nil {
			t.Fatal(err)
		}
		other, _ := DecodeEntry(data)
		a, b := straight.Apply(at, &one, 0), again.Apply(at, &other, 0)
		if x, y := outcomeText(t, a), outcomeText(t, b); x != y {
			t.Fatalf("entry %d: %s and %s", at.Index, x, y)
		}
		d.Log = append(d.Log, testbed.Logged{At: at, Data: data, Digest: straight.Digest(), Services: testbed.Services(straight)})
		again = maybeReload(d, t, again)
		if straight.Digest() != again.Digest() || straight.Revision() != again.Revision() {
			t.Fatalf("after entry %d the states differ", at.Index)
		}
	}
	if err := testbed.Audit(again); err != nil {
		t.Fatal(err)
	}
	if err := inverse(d, straight); err != nil {
		t.Fatal(err)
	}
}

// outcomeText returns an outcome as text, without the slots of leases, which differ between
// replicas.
func outcomeText(t *rapid.T, o Outcome) string {
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	return slot.ReplaceAllString(string(text), "")
}

// maybeReload flushes, packs the renewals, loads the replica again, or does nothing.
func maybeReload(d *testbed.Disk, t *rapid.T, r *Replica) *Replica {
	switch rapid.IntRange(0, 6).Draw(t, "then") {
	case 0, 1:
		d.Flush(r.State)
	case 2:
		d.Flush(r.State)
		d.Renewals = r.Renewals()
	case 3:
		again, err := d.Load()
		if err != nil {
			t.Fatal(err)
		}
		return again
	}
	return r
}

// inverse says whether a snapshot and its restoration are: a replica that is made
// of the whole state DB makes that state DB again.
func inverse(d *testbed.Disk, r *Replica) error {
	whole := stateDBOf(r)
	made, err := whole.Load()
	if err != nil {
		return err
	}
	again := &testbed.Disk{Records: maps.Clone(whole.Records), Renewals: made.Renewals()}
	again.Flush(made.State) // what loading changed, which is nothing
	switch {
	case made.Digest() != r.Digest():
		return errors.New("another state")
	case len(again.Renewals) != len(whole.Renewals): // in whatever order; the digest has seen them
		return fmt.Errorf("renewals %x, then %x", whole.Renewals, again.Renewals)
	case !reflect.DeepEqual(again.Records, whole.Records):
		return fmt.Errorf("records %x, then %x", whole.Records, again.Records)
	}
	return nil
}

// stateDBOf returns the complete state DB of a replica.
func stateDBOf(r *Replica) *testbed.Disk {
	d := &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(r.State)
	d.Renewals = r.Renewals()
	return d
}

func TestReloadedTwinIsTheSame(t *testing.T) { rapid.Check(t, applyToTwins) }

// FuzzApply is applyToTwins with a log and points that the fuzzer chooses.
func FuzzApply(f *testing.F) { f.Fuzz(rapid.MakeFuzz(applyToTwins)) }

// FuzzMailRecords decodes bodies and reasons from a disk.
func FuzzMailRecords(f *testing.F) {
	f.Add([]byte{record.Version, 0, 0, 0})
	f.Add([]byte{record.Version, 'b', 'u', 's', 'y'})
	f.Fuzz(func(t *testing.T, record []byte) {
		if b, err := mail.DecodeBody(record); err == nil && len(b.Data) > len(record) {
			t.Errorf("%d bytes of %d", len(b.Data), len(record))
		}
		if r, err := mail.DecodeReason(record); err == nil && len(r) > len(record) {
			t.Errorf("%d bytes of %d", len(r), len(record))
		}
	})
}
