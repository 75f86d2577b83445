package registry

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// revisions lists those of the kept events.
func revisions(s *State) (list []uint64) {
	for i := range s.events.count {
		list = append(list, s.events.at(i).revision)
	}
	return list
}

// limit sets what is kept.
func (b *bench) limit(r Retention) {
	b.t.Helper()
	if r, _ := b.applyOne(&Serve{Term: 1, Retention: r}); r.Code != core.OK {
		b.t.Fatalf("serve: code %d", r.Code)
	}
}

func TestEventsAreForgotten(t *testing.T) {
	each := history.eventRecord(strings.Repeat("x", 30)).weight() // at least that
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
			b := newBench(t)
			b.limit(tt.limits)
			for i := range 10 {
				b.grant(fmt.Sprint("id", i%4))
			}
			kept := revisions(b.r.State)
			if len(kept) < tt.least || len(kept) > tt.most {
				t.Errorf("%v are kept", kept)
			}
			last := uint64(10 - len(kept)) // the newest forgotten
			for after := range uint64(11) {
				if _, ok := b.r.History().EventsAfter(after, 1); ok != (after >= last) {
					t.Errorf("%v are kept, and events after %d are said to be: %v", kept, after, ok)
				}
			}
			b.check()
		})
	}
}

// The log makes room at once for the events of an entry, however large they are. After a
// shorter retention the excess is removed in bounded steps.
func TestForgettingEventsKeepsUp(t *testing.T) {
	b := newBench(t)
	const room = 1 << 20
	b.limit(Retention{History: history.Limits{EventBytes: room}})
	for i := range 3 * history.ForgetFloor {
		b.grant(fmt.Sprint(i))
	}
	heavy := lease.Spec{Address: strings.Repeat("a", 50_000)}
	for i := range 30 {
		var commands []Command
		for j := range 5 {
			commands = append(commands, &Grant{NS: "ns", ID: fmt.Sprint("heavy", i, j), TTL: 1, Spec: heavy})
		}
		b.entry(commands...)
		if got := b.r.events.bytes; got > room || i > 10 && got < room-5*50_100 {
			t.Fatalf("entry %d leaves events of %d bytes", i, got)
		}
	}
	b.check()
}

func TestForgettingEventsIsBounded(t *testing.T) {
	b := newBench(t)
	const n = 2*history.ForgetFloor + 10
	for i := range n {
		b.grant(fmt.Sprint(i))
	}
	d := &disk{records: make(map[string][]byte)}
	d.flush(b.r.State)
	again, err := d.load() // the steps are those of a node that was not restarted
	if err != nil {
		t.Fatal(err)
	}
	b.r = again
	for _, want := range []int{n - history.ForgetFloor, n - 2*history.ForgetFloor, 1} {
		b.limit(Retention{History: history.Limits{EventMax: 1}})
		if got := b.r.events.count; got != want {
			t.Errorf("%d events are left, want %d", got, want)
		}
		if oldest := b.r.History().OldestEvent(); oldest != uint64(n-want)+1 {
			t.Errorf("the oldest of %d is %d", want, oldest)
		}
	}
	b.check()
}

// The numbers of slots start again after the last one, and chunks are allocated and
// freed.
func TestEventSlotsGoRound(t *testing.T) {
	b := newBench(t)
	b.r.events.first = history.eventSlots - history.eventChunk - 10
	b.limit(Retention{History: history.Limits{EventMax: history.eventChunk + 5}})
	for i := range 4 * history.eventChunk {
		b.grant(fmt.Sprint("id", i%300))
	}
	if b.r.events.first > 4*history.eventChunk || len(b.r.events.chunks) > 3 {
		t.Errorf("the oldest is in slot %d, of %d chunks", b.r.events.first, len(b.r.events.chunks))
	}
	b.check()
}

// A Flush does not pass an event that was forgotten before it. An event that was passed
// and then forgotten is deleted.
func TestFlushOfForgottenEvents(t *testing.T) {
	b := newBench(t)
	b.limit(Retention{History: history.Limits{EventMax: 2}})
	flush := func() (put, gone int) {
		b.r.Flush(func(kind record.Kind, _, value []byte) {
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
		b.grant(fmt.Sprint(i))
	}
	if put, gone := flush(); put != 2 || gone != 0 {
		t.Errorf("%d events are put, %d gone", put, gone)
	}
	b.grant("5")
	if put, gone := flush(); put != 1 || gone != 1 {
		t.Errorf("%d events are put, %d gone", put, gone)
	}
}

// The events of an image must be all that were kept, and in order.
func TestLoadRefusesEvents(t *testing.T) {
	image := func() *disk {
		b := newBench(t)
		b.limit(Retention{History: history.Limits{EventMax: 3}})
		for i := range 5 {
			b.grant(fmt.Sprint(i))
		}
		d := &disk{records: make(map[string][]byte)}
		d.flush(b.r.State)
		return d
	}
	name := func(revision byte) string {
		return string([]byte{byte(record.KindEvent), 0, 0, 0, 0, 0, 0, 0, revision})
	}
	if _, err := image().load(); err != nil {
		t.Fatal(err)
	}
	for what, tt := range map[string]struct {
		damage func(d *disk)
		want   error
	}{
		"one is missing":   {func(d *disk) { delete(d.records, name(4)) }, record.ErrInconsistent},
		"one is too many":  {func(d *disk) { d.records[name(6)] = d.records[name(5)] }, record.ErrInconsistent},
		"one was dropped":  {func(d *disk) { d.rename(name(3), name(2)) }, record.ErrInconsistent},
		"one is to come":   {func(d *disk) { d.rename(name(5), name(6)) }, record.ErrInconsistent},
		"two are swapped":  {func(d *disk) { d.rename(name(3), "x"); d.rename(name(4), name(3)); d.rename("x", name(4)) }, record.ErrInconsistent},
		"wall goes back":   {func(d *disk) { d.records[name(4)] = earlier(t, d.records[name(4)]) }, record.ErrInconsistent},
		"one is cut short": {func(d *disk) { d.records[name(3)] = d.records[name(3)][:9] }, record.ErrMalformed},
		"another version":  {func(d *disk) { d.records[name(3)] = append([]byte{9}, d.records[name(3)][1:]...) }, record.ErrMalformed},
		"a long key":       {func(d *disk) { d.rename(name(3), name(3)+"x") }, record.ErrMalformed},
	} {
		d := image()
		tt.damage(d)
		if _, err := d.load(); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", what, err, tt.want)
		}
	}
}

// earlier returns the record of an event whose wall stamp is earlier.
func earlier(t *testing.T, value []byte) []byte {
	t.Helper()
	encoded := history.eventRecord(value[1:])
	ev, err := encoded.decode(4)
	if err != nil {
		t.Fatal(err)
	}
	ev.At -= 100_000
	return history.appendEvent([]byte{record.Version}, &ev, encoded.head().cluster)
}

// The digests of two replicas differ if they forgot different events, even if they keep
// the same ones.
func TestDigestOfWhatWasForgotten(t *testing.T) {
	s := newState()
	before := s.Digest()
	for _, d := range []history.dropped{{revision: 1, wall: 0}, {revision: 0, wall: 1}} {
		if s.events.dropped = d; s.Digest() == before {
			t.Errorf("%+v does not show in the digest", d)
		}
	}
}

func (d *disk) rename(from, to string) {
	d.records[to] = d.records[from]
	delete(d.records, from)
}
