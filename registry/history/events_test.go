package history_test

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// A kept event takes at most 300 bytes of live heap, with its place in the history of its
// id.
func TestEventsAreSmall(t *testing.T) {
	const n = 20_000
	r := NewReplica("n1")
	testbed.Populate(t, r, n, 10_000)
	r.Flush(func(record.Kind, []byte, []byte) {})
	before := testbed.Heap()
	for _, state := range []lease.State{lease.Draining, lease.Alive} {
		var e Entry
		for i := range n {
			e.Commands = append(e.Commands, &Patch{NS: "default", ID: testbed.TypicalGrant(i, 1).ID, Epoch: uint64(i) + 1, State: &state})
		}
		r.Apply(Position{Index: r.Index() + 1, Term: 1}, &e, 0)
		r.Flush(func(record.Kind, []byte, []byte) {})
	}
	each := (testbed.Heap() - before) / (2 * n)
	t.Logf("%d bytes an event", each)
	if each > 300 || r.History().CountEvents() != 3*n {
		t.Errorf("an event costs %d bytes, %d are kept", each, r.History().CountEvents())
	}
	runtime.KeepAlive(r)
}

// FuzzDecodeEvent checks that an event which was decoded from a record encodes to it
// again.
func FuzzDecodeEvent(f *testing.F) {
	b := testbed.NewBench(f)
	spec := lease.Spec{Service: "web", Tags: []string{"t"}, Meta: []lease.Pair{{Key: "k", Value: "v"}}}
	b.Entry(&Grant{NS: "a", ID: "x", TTL: 500, Spec: spec}, &Grant{NS: "a", ID: "x", TTL: 500, Spec: spec}, &Evict{NS: "a", ID: "x"})
	failing := testbed.NewBench(f)
	failing.Entry(testbed.FailingCommands()...)
	for i := range failing.R.History().CountEvents() {
		f.Add(uint64(i)+1, string(failing.R.History().RecordAt(i)))
	}
	for i := range b.R.History().CountEvents() {
		f.Add(uint64(i)+1, string(b.R.History().RecordAt(i)))
	}
	f.Fuzz(func(t *testing.T, revision uint64, data string) {
		record := history.EventRecord(data)
		ev, err := record.Decode(revision)
		if err != nil {
			return
		}
		h := record.Head()
		if h.NS != ev.NS || h.ID != ev.ID || h.Type != ev.Type || h.At != ev.At {
			t.Fatalf("head %+v of %+v", h, ev)
		}
		again, err := history.EventRecord(history.AppendEvent(nil, &ev, h.ClusterMS)).Decode(revision)
		if err != nil || !reflect.DeepEqual(again, ev) {
			t.Fatalf("%+v becomes %+v, %v", ev, again, err)
		}
	})
}

// revisions lists those of the kept events.
func revisions(s *State) (list []uint64) {
	for i := range s.History().CountEvents() {
		list = append(list, s.History().EventByIndex(i).Revision)
	}
	return list
}

// limit sets what is kept.
func limit(b *testbed.Bench, r Retention) {
	b.T.Helper()
	if r, _ := b.ApplyOne(&Serve{Term: 1, Retention: r}); r.Code != core.OK {
		b.T.Fatalf("serve: code %d", r.Code)
	}
}

func TestEventsAreForgotten(t *testing.T) {
	each := history.EventRecord(strings.Repeat("x", 30)).Weight() // at least that
	for name, tt := range map[string]struct {
		limits      Retention
		least, most int // of ten events, one a second
	}{
		"by default":     {Retention{}, 10, 10},
		"by number":      {Retention{History: history.Limits{EventMax: 3}}, 3, 3},
		"by age":         {Retention{History: history.Limits{EventMS: 4000}}, 5, 5},
		"by weight":      {Retention{History: history.Limits{EventBytes: 4 * each}}, 2, 4},
		"none can stay":  {Retention{History: history.Limits{EventBytes: 1}}, 0, 0},
		"the least wins": {Retention{History: history.Limits{EventMax: 5, EventMS: 1000, EventBytes: 10 * each}}, 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewBench(t)
			limit(b, tt.limits)
			for i := range 10 {
				b.Grant(fmt.Sprint("id", i%4))
			}
			kept := revisions(b.R.State)
			if len(kept) < tt.least || len(kept) > tt.most {
				t.Errorf("%v are kept", kept)
			}
			last := uint64(10 - len(kept)) // the newest forgotten
			for after := range uint64(11) {
				if _, ok := b.R.History().EventsAfter(after, 1); ok != (after >= last) {
					t.Errorf("%v are kept, and events after %d are said to be: %v", kept, after, ok)
				}
			}
			b.Check()
		})
	}
}

// The log makes room at once for the events of an entry, however large they are. After a
// shorter retention the excess is removed in bounded steps.
func TestForgettingEventsKeepsUp(t *testing.T) {
	b := testbed.NewBench(t)
	const room = 1 << 20
	limit(b, Retention{History: history.Limits{EventBytes: room}})
	for i := range 3 * history.ForgetFloor {
		b.Grant(fmt.Sprint(i))
	}
	heavy := lease.Spec{Address: strings.Repeat("a", 50_000)}
	for i := range 30 {
		var commands []Command
		for j := range 5 {
			commands = append(commands, &Grant{NS: "ns", ID: fmt.Sprint("heavy", i, j), TTL: 1, Spec: heavy})
		}
		b.Entry(commands...)
		if got := b.R.History().EventBytes(); got > room || i > 10 && got < room-5*50_100 {
			t.Fatalf("entry %d leaves events of %d bytes", i, got)
		}
	}
	b.Check()
}

func TestForgettingEventsIsBounded(t *testing.T) {
	b := testbed.NewBench(t)
	const n = 2*history.ForgetFloor + 10
	for i := range n {
		b.Grant(fmt.Sprint(i))
	}
	d := &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(b.R.State)
	again, err := d.Load() // the steps are those of a node that was not restarted
	if err != nil {
		t.Fatal(err)
	}
	b.R = again
	for _, want := range []int{n - history.ForgetFloor, n - 2*history.ForgetFloor, 1} {
		limit(b, Retention{History: history.Limits{EventMax: 1}})
		if got := b.R.History().CountEvents(); got != want {
			t.Errorf("%d events are left, want %d", got, want)
		}
		if oldest := b.R.History().OldestEvent(); oldest != uint64(n-want)+1 {
			t.Errorf("the oldest of %d is %d", want, oldest)
		}
	}
	b.Check()
}

// The numbers of slots start again after the last one, and chunks are allocated and
// freed.
func TestEventSlotsGoRound(t *testing.T) {
	b := testbed.NewBench(t)
	b.R.History().SetFirstSlot(history.EventSlots - history.EventChunk - 10)
	limit(b, Retention{History: history.Limits{EventMax: history.EventChunk + 5}})
	for i := range 4 * history.EventChunk {
		b.Grant(fmt.Sprint("id", i%300))
	}
	if first, chunks := b.R.History().EventLayout(); first > 4*history.EventChunk || chunks > 3 {
		t.Errorf("the oldest is in slot %d, of %d chunks", first, chunks)
	}
	b.Check()
}

// A Flush does not pass an event that was forgotten before it. An event that was passed
// and then forgotten is deleted.
func TestFlushOfForgottenEvents(t *testing.T) {
	b := testbed.NewBench(t)
	limit(b, Retention{History: history.Limits{EventMax: 2}})
	flush := func() (put, gone int) {
		b.R.Flush(func(kind record.Kind, _, value []byte) {
			switch {
			case kind != record.KindEvent:
			case value == nil:
				gone++
			default:
				put++
			}
		})
		return put, gone
	}
	for i := range 5 {
		b.Grant(fmt.Sprint(i))
	}
	if put, gone := flush(); put != 2 || gone != 0 {
		t.Errorf("%d events are put, %d gone", put, gone)
	}
	b.Grant("5")
	if put, gone := flush(); put != 1 || gone != 1 {
		t.Errorf("%d events are put, %d gone", put, gone)
	}
}

// The events of a state DB must be all that were kept, and in order.
func TestLoadRefusesEvents(t *testing.T) {
	newDisk := func() *testbed.Disk {
		b := testbed.NewBench(t)
		limit(b, Retention{History: history.Limits{EventMax: 3}})
		for i := range 5 {
			b.Grant(fmt.Sprint(i))
		}
		d := &testbed.Disk{Records: make(map[string][]byte)}
		d.Flush(b.R.State)
		return d
	}
	name := func(revision byte) string {
		return string([]byte{byte(record.KindEvent), 0, 0, 0, 0, 0, 0, 0, revision})
	}
	if _, err := newDisk().Load(); err != nil {
		t.Fatal(err)
	}
	for what, tt := range map[string]struct {
		damage func(d *testbed.Disk)
		want   error
	}{
		"one is missing":   {func(d *testbed.Disk) { delete(d.Records, name(4)) }, record.ErrInconsistent},
		"one is too many":  {func(d *testbed.Disk) { d.Records[name(6)] = d.Records[name(5)] }, record.ErrInconsistent},
		"one was dropped":  {func(d *testbed.Disk) { rename(d, name(3), name(2)) }, record.ErrInconsistent},
		"one is to come":   {func(d *testbed.Disk) { rename(d, name(5), name(6)) }, record.ErrInconsistent},
		"two are swapped":  {func(d *testbed.Disk) { rename(d, name(3), "x"); rename(d, name(4), name(3)); rename(d, "x", name(4)) }, record.ErrInconsistent},
		"wall goes back":   {func(d *testbed.Disk) { d.Records[name(4)] = earlier(t, d.Records[name(4)]) }, record.ErrInconsistent},
		"one is cut short": {func(d *testbed.Disk) { d.Records[name(3)] = d.Records[name(3)][:9] }, record.ErrMalformed},
		"another version":  {func(d *testbed.Disk) { d.Records[name(3)] = append([]byte{9}, d.Records[name(3)][1:]...) }, record.ErrMalformed},
		"a long key":       {func(d *testbed.Disk) { rename(d, name(3), name(3)+"x") }, record.ErrMalformed},
	} {
		d := newDisk()
		tt.damage(d)
		if _, err := d.Load(); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", what, err, tt.want)
		}
	}
}

// earlier returns the record of an event whose wall stamp is earlier.
func earlier(t *testing.T, value []byte) []byte {
	t.Helper()
	encoded := history.EventRecord(value[1:])
	ev, err := encoded.Decode(4)
	if err != nil {
		t.Fatal(err)
	}
	ev.At -= 100_000
	return history.AppendEvent([]byte{record.Version}, &ev, encoded.Head().ClusterMS)
}

// The digests of two replicas differ if they forgot different events, even if they keep
// the same ones.
func TestDigestOfWhatWasForgotten(t *testing.T) {
	type dropped struct {
		revision uint64
		wall     int64
	}

	s := NewReplica("n1")
	before := s.Digest()
	for _, d := range []dropped{{revision: 1, wall: 0}, {revision: 0, wall: 1}} {
		if s.History().SetDropped(d.revision, d.wall); s.Digest() == before {
			t.Errorf("%+v does not show in the digest", d)
		}
	}
}

func rename(d *testbed.Disk, from, to string) {
	d.Records[to] = d.Records[from]
	delete(d.Records, from)
}
