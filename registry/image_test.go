package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// disk is a durable image and a log, as raftstore would keep them.
type disk struct {
	records  map[string][]byte // kind, then key
	renewals []byte
	log      []logged
}

// logged is one entry, with the digest after it.
type logged struct {
	at       Position
	data     []byte
	digest   uint64
	services string
}

func (d *disk) flush(s *State) {
	s.Flush(func(kind record.Kind, key, value []byte) {
		name := string(append([]byte{byte(kind)}, key...))
		if value == nil {
			delete(d.records, name)
			return
		}
		d.records[name] = value
	})
}

// load makes a replica of the image and replays the log.
func (d *disk) load() (*Replica, error) {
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
	if err := r.Loaded(); err != nil {
		return nil, err
	}
	return r, d.replay(r)
}

func (d *disk) replay(r *Replica) error {
	image := r.Index()
	for _, l := range d.log {
		if l.at.Index <= r.ReplayFrom() {
			continue
		}
		decode := DecodeEntry
		if l.at.Index <= image {
			decode = DecodeReplayed
		}
		e, err := decode(l.data)
		if err != nil {
			return err
		}
		out := r.Apply(l.at, &e, 0)
		if l.at.Index <= image && len(out.Events) > 0 {
			return fmt.Errorf("entry %d was applied twice", l.at.Index)
		}
		if l.at.Index >= image && (r.Digest() != l.digest || services(r.State) != l.services) {
			return fmt.Errorf("another state after entry %d (image of %d)", l.at.Index, image)
		}
	}
	if err := d.bodies(r.State); err != nil {
		return err
	}
	return audit(r.State)
}

func services(s *State) string {
	return fmt.Sprint(s.Query().Services("a", "", 1000), s.Query().Services("b", "", 1000))
}

// A node that is killed at any moment and started again reaches the same state at the
// same index, whatever was flushed and whenever renewals were packed.
func TestImageAndLogMakeTheSameState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &disk{records: make(map[string][]byte)}
		r := NewReplica("n1")
		for i := range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := drawEntry(t, r.Revision())
			data := e.Append(nil)
			at := Position{Index: uint64(i) + 1, Term: 1}
			r.Apply(at, &e, 0)
			d.log = append(d.log, logged{at, data, r.Digest(), services(r.State)})
			switch rapid.IntRange(0, 9).Draw(t, "then") {
			case 0, 1, 2:
				d.flush(r.State)
			case 3:
				d.flush(r.State)
				d.renewals = r.Renewals()
			case 4:
				again, err := d.load()
				if err != nil {
					t.Fatal(err)
				}
				r = again
			}
		}
		if _, err := d.load(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestFlushHandsOutOnlyWhatChanged(t *testing.T) {
	b := newBench(t)
	count := func() map[record.Kind][2]int {
		n := make(map[record.Kind][2]int)
		b.r.Flush(func(kind record.Kind, _, value []byte) {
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
	stays := b.grant("stays")
	short := b.grant("short")
	b.applyOne(&Leave{NS: "ns", ID: "short", Epoch: short})
	if b.r.FlushSize() == 0 {
		t.Error("nothing to flush after a grant")
	}
	// One service record is that of the leases without one.
	want := map[record.Kind][2]int{record.KindMeta: {2, 0}, record.KindLease: {1, 0}, record.KindEndRecord: {1, 0}, record.KindEvent: {3, 0}}
	if got := count(); !reflect.DeepEqual(got, want) {
		t.Errorf("first flush: %v, want %v", got, want)
	}
	b.beat(stays, 1)
	if got := count(); !reflect.DeepEqual(got, map[record.Kind][2]int{record.KindMeta: {1, 0}}) {
		t.Errorf("flush after a renewal: %v", got)
	}
	b.applyOne(&Evict{NS: "ns", ID: "stays"})
	want = map[record.Kind][2]int{record.KindMeta: {1, 1}, record.KindLease: {0, 1}, record.KindEndRecord: {1, 0}, record.KindEvent: {1, 0}}
	if got := count(); !reflect.DeepEqual(got, want) {
		t.Errorf("flush after the end: %v, want %v", got, want)
	}
	if n := b.r.FlushSize(); n != 0 {
		t.Errorf("FlushSize is %d after a flush", n)
	}
}

var slot = regexp.MustCompile(`"Slot":\d+`)

// applyToTwins applies one random log to two replicas. One of them is flushed at random points,
// and sometimes loaded again from its image and the log. Both must have the same outcomes
// and states after every entry. A replica that was loaded from an image must make the
// same image again.
func applyToTwins(t *rapid.T) {
	straight, again := NewReplica("n1"), NewReplica("n1")
	d := &disk{records: make(map[string][]byte)}
	for i := range rapid.IntRange(1, 60).Draw(t, "entries") {
		at := Position{Index: uint64(i) + 1, Term: 1}
		entry := drawEntry(t, straight.Revision())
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
		d.log = append(d.log, logged{at, data, straight.Digest(), services(straight.State)})
		again = d.maybeReload(t, again)
		if straight.Digest() != again.Digest() || straight.Revision() != again.Revision() {
			t.Fatalf("after entry %d the states differ", at.Index)
		}
	}
	if err := audit(again.State); err != nil {
		t.Fatal(err)
	}
	if err := d.inverse(straight); err != nil {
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
func (d *disk) maybeReload(t *rapid.T, r *Replica) *Replica {
	switch rapid.IntRange(0, 6).Draw(t, "then") {
	case 0, 1:
		d.flush(r.State)
	case 2:
		d.flush(r.State)
		d.renewals = r.Renewals()
	case 3:
		again, err := d.load()
		if err != nil {
			t.Fatal(err)
		}
		return again
	}
	return r
}

// inverse says whether a snapshot and its restoration are: a replica that is made
// of the whole image makes that image again.
func (d *disk) inverse(r *Replica) error {
	whole := imageOf(r)
	made, err := whole.load()
	if err != nil {
		return err
	}
	again := &disk{records: maps.Clone(whole.records), renewals: made.Renewals()}
	again.flush(made.State) // what loading changed, which is nothing
	switch {
	case made.Digest() != r.Digest():
		return errors.New("another state")
	case len(again.renewals) != len(whole.renewals): // in whatever order; the digest has seen them
		return fmt.Errorf("renewals %x, then %x", whole.renewals, again.renewals)
	case !reflect.DeepEqual(again.records, whole.records):
		return fmt.Errorf("records %x, then %x", whole.records, again.records)
	}
	return nil
}

// imageOf returns the complete image of a replica.
func imageOf(r *Replica) *disk {
	d := &disk{records: make(map[string][]byte)}
	d.flush(r.State)
	d.renewals = r.Renewals()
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
