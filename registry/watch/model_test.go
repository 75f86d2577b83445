package watch

import (
	"errors"
	"slices"
	"sort"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// reader is a subscription, with the results that it must have.
type reader struct {
	*Subscription
	filter Filter // as it was subscribed
	upTo   uint64 // what Next said last
	begun  bool   // Next was called
	ended  bool   // compacted
}

// world drives a hub step by step, and has a list of all events to compare with.
type world struct {
	source
	hub     *Hub
	readers []*reader
}

func (w *world) services(t *rapid.T) *lease.Lease {
	if rapid.IntRange(0, 3).Draw(t, "lives") == 0 {
		return nil
	}
	l := newLease(rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "service"), some(t, "tags", 0, "x", "y", "z")...)
	l.Spec.Owner = rapid.SampledFrom([]string{"", "ann", "bob", "cy"}).Draw(t, "owner")
	return l
}

// some draws from least to two of the names, in any order, and perhaps one twice.
func some(t *rapid.T, label string, least int, names ...string) []string {
	return rapid.SliceOfN(rapid.SampledFrom(names), least, 2).Draw(t, label)
}

var modelIDs = []string{"i", "id1", "id10", "id2"}

// makeChanges makes events and other changes, and returns them.
func (w *world) makeChanges(t *rapid.T) (events []history.Event) {
	for range rapid.IntRange(0, 12).Draw(t, "changes") {
		if rapid.IntRange(0, 4).Draw(t, "mail") == 0 {
			w.addMailChange()
			continue
		}
		w.addEvent(rapid.SampledFrom(modelIDs).Draw(t, "id"), w.services(t), w.services(t))
		e := &w.events[len(w.events)-1]
		e.OwnerFirst = e.Lease != nil && e.Lease.Spec.Owner != "" && rapid.Bool().Draw(t, "first")
		e.OwnerLast = e.Before != nil && e.Before.Spec.Owner != "" && rapid.Bool().Draw(t, "last")
		events = append(events, *e)
	}
	return events
}

func (w *world) publish(t *rapid.T) {
	w.hub.Publish(&registry.Outcome{Events: w.makeChanges(t), Revision: w.revision})
}

// skipEvents makes changes that are not published, as when a snapshot of another node is
// installed.
func (w *world) skipEvents(t *rapid.T) {
	w.makeChanges(t)
	w.hub.Reset(w.revision)
}

func (w *world) deliver(*rapid.T) { w.hub.run() }

func (w *world) forget(t *rapid.T) {
	if n := len(w.events); n > 0 {
		w.dropped = max(w.dropped, w.events[rapid.IntRange(0, n-1).Draw(t, "forgotten")].Revision)
	}
}

func drawFilter(t *rapid.T) Filter {
	f := Filter{
		NS: "default", Service: rapid.SampledFrom([]string{"", "", "a"}).Draw(t, "service"), Tags: some(t, "tags", 0, "x", "y"),
		Prefix: rapid.SampledFrom([]string{"", "", "i", "id", "id1", "id100"}).Draw(t, "prefix"),
	}
	switch rapid.IntRange(0, 5).Draw(t, "names") {
	case 1:
		f.ID = "id1"
	case 2:
		f.IDs = some(t, "ids", 1, modelIDs...)
	case 3:
		f.Owners = some(t, "owners", 1, "ann", "bob", "cy")
	case 4:
		f = Filter{NS: "default", View: ViewOwners, Owners: some(t, "owners", 1, "ann", "bob", "cy")}
	}
	return f
}

// expect says what an event means for a reader, without the code under test.
func (r *reader) expect(e *history.Event) verdict {
	f := &r.filter
	in := func(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }
	if f.View == ViewOwners {
		online, offline := e.OwnerFirst && in(f.Owners, e.Lease.Spec.Owner), e.OwnerLast && in(f.Owners, e.Before.Spec.Owner)
		return verdict{matches: online || offline, online: online, offline: offline}
	}
	fits := func(l *lease.Lease) bool {
		return l != nil && (f.ID == "" || f.ID == e.ID) && in(f.IDs, e.ID) && strings.HasPrefix(e.ID, f.Prefix) &&
			(f.Service == "" || f.Service == l.Spec.Service) && in(f.Owners, l.Spec.Owner) &&
			!slices.ContainsFunc(f.Tags, func(tag string) bool { return !slices.Contains(l.Spec.Tags, tag) })
	}
	return verdict{matches: fits(e.Before) || fits(e.Lease), leaves: fits(e.Before) && e.Lease != nil && !fits(e.Lease)}
}

func (w *world) subscribe(t *rapid.T) {
	for range 8 {
		w.addReader(t, drawFilter(t))
	}
}

func (w *world) addReader(t *rapid.T, f Filter) {
	after := w.revision - rapid.Uint64Range(0, w.revision).Draw(t, "behind")
	s, err := w.hub.Subscribe(f, after)
	if err != nil {
		t.Fatal(err)
	}
	w.readers = append(w.readers, &reader{Subscription: s, filter: f, upTo: after})
}

func (w *world) close(t *rapid.T) {
	if len(w.readers) == 0 {
		t.Skip("nobody reads")
	}
	i := rapid.IntRange(0, len(w.readers)-1).Draw(t, "reader")
	w.readers[i].Close()
	w.readers = slices.Delete(w.readers, i, i+1)
}

func (w *world) read(t *rapid.T) {
	if len(w.readers) == 0 {
		t.Skip("nobody reads")
	}
	w.checkNext(t, rapid.SampledFrom(w.readers).Draw(t, "reader"), rapid.IntRange(1, 5).Draw(t, "most"))
}

// checkNext compares one Next with the list.
func (w *world) checkNext(t *rapid.T, r *reader, most int) {
	if r.ended {
		return
	}
	ready(r.Wait())
	events, upTo, err := r.Next(most)
	if errors.Is(err, ErrCompacted) {
		if r.upTo >= w.dropped {
			t.Fatalf("compacted at %d, everything after %d is kept", r.upTo, w.dropped)
		}
		r.ended = true
		return
	}
	if !r.begun && r.upTo < w.dropped {
		t.Fatalf("a reader begins at %d, though %d is forgotten: up to %d, %v", r.upTo, w.dropped, upTo, err)
	}
	r.begun = true
	if err != nil || upTo < r.upTo || upTo > w.revision || len(events) > most {
		t.Fatalf("up to %d after %d of %d, %d events, %v", upTo, r.upTo, w.revision, len(events), err)
	}
	w.compare(t, r, events, upTo)
	r.upTo = upTo
}

func (w *world) firstAfter(revision uint64) int {
	return sort.Search(len(w.events), func(i int) bool { return w.events[i].Revision > revision })
}

// compare checks that a Next returned exactly the matching events since the last one, up
// to upTo.
func (w *world) compare(t *rapid.T, r *reader, got []Event, upTo uint64) {
	for i := w.firstAfter(r.upTo); i < len(w.events); i++ {
		e := &w.events[i]
		want := r.expect(e)
		if matches, leaves := r.filter.Match(e); matches != want.matches || leaves != want.leaves {
			t.Fatalf("Match of revision %d: %v, %v", e.Revision, matches, leaves)
		}
		if e.Revision > upTo || !want.matches {
			continue
		}
		if len(got) == 0 || got[0].Revision != e.Revision || (verdict{true, got[0].Leaves, got[0].Online, got[0].Offline}) != want {
			t.Fatalf("revision %d is missing in (%d, %d]: %v", e.Revision, r.upTo, upTo, got)
		}
		got = got[1:]
	}
	if len(got) != 0 {
		t.Fatalf("nobody wrote %v", got)
	}
}

// checkIdle checks that an idle subscription has no delivered events to read, and that no
// subscription is woken for an event that it does not match.
func (w *world) checkIdle(t *rapid.T) {
	for _, r := range w.readers {
		for _, position := range r.queue {
			if position >= w.hub.ring.dropped && !r.expect(w.hub.ring.atPosition(position).Event).matches {
				t.Fatalf("%+v is woken for revision %d", r.filter, w.hub.ring.atPosition(position).Revision)
			}
		}
		if r.ended || len(r.woken) > 0 && r.Ready() {
			continue
		}
		for i := w.firstAfter(r.upTo); i < len(w.events); i++ {
			e := &w.events[i]
			if r.expect(e).matches && e.Revision <= w.hub.revision {
				t.Fatalf("a reader sleeps at %d though %d matches and %d was delivered", r.upTo, e.Revision, w.hub.revision)
			}
		}
	}
}

// readAll reads all subscriptions until none has events left.
func (w *world) readAll(t *rapid.T) {
	w.hub.run()
	for _, r := range w.readers {
		for range 1000 {
			if len(r.woken) == 0 {
				break
			}
			w.checkNext(t, r, 3)
		}
		if w.checkNext(t, r, 1); !r.ended && r.upTo < w.revision {
			t.Fatalf("a reader ends at %d of %d", r.upTo, w.revision)
		}
	}
}

// stream delivers events to readers that have caught up, as a node mostly does, and begins to read them.
func (w *world) stream(t *rapid.T) {
	w.readAll(t)
	w.publish(t)
	w.hub.run()
	w.checkIdle(t)
	for _, r := range w.readers {
		w.checkNext(t, r, 2)
	}
}

// TestHubIsTheList compares subscriptions, delivered events and wake-ups with a list of
// all events, in random orders of publishing, delivering, forgetting and restarting.
func TestHubIsTheList(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := new(world)
		w.hub = newTestHub(t, &w.source, Config{Ring: rapid.SampledFrom([]int{32, 1, 3, 8}).Draw(rt, "ring")})
		rt.Repeat(map[string]func(*rapid.T){
			"publish": w.publish, "skip": w.skipEvents, "deliver": w.deliver, "forget": w.forget,
			"subscribe": w.subscribe, "read": w.read, "close": w.close, "stream": w.stream, "": w.checkIdle,
		})
		w.readAll(rt)
		for _, r := range w.readers {
			r.Close()
		}
		if left := &w.hub.topics; left.bySlot.len() != 1 || left.names != 0 || len(left.byNamespace) != 0 {
			rt.Fatalf("the index is not empty: %+v", left)
		}
	})
}
