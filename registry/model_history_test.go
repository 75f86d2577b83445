package registry_test

import (
	"fmt"
	"reflect"
	"slices"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

// modelHistory has all events of a model, and the number of those that are forgotten.
type modelHistory struct {
	model   *model
	events  []history.Event // as they were made, oldest first
	aged    []uint64        // their cluster time
	limits  Retention
	cluster uint64
	gone    int // events forgotten
}

// follow adds the outcome of an entry with one command.
func (h *modelHistory) follow(t *rapid.T, e *Entry, out Outcome) {
	h.cluster += uint64(e.Advance)
	if serve, ok := e.Commands[0].(*Serve); ok && out.Results[0].Code == core.OK {
		h.limits = serve.Retention.WithDefaults()
	}
	for _, ev := range out.Events {
		h.check(t, &ev)
		h.events, h.aged = append(h.events, unslotted(ev)), append(h.aged, h.cluster)
	}
	for h.gone < len(h.events) && h.limits != (Retention{}) && h.beyond() {
		h.gone++
	}
}

func (h *modelHistory) beyond() bool {
	kept := h.events[h.gone:]
	weight := uint64(0)
	for i := range kept {
		weight += history.WeightOf(&kept[i], h.aged[h.gone+i])
	}
	return len(kept) > int(h.limits.History.EventMax) || weight > h.limits.History.EventBytes || h.cluster-h.aged[h.gone] > h.limits.History.EventMS
}

// check compares an event with the live leases before and after it.
func (h *modelHistory) check(t *rapid.T, ev *history.Event) {
	who := core.Identity{NS: ev.NS, ID: ev.ID}
	before, lived := h.at(ev.Revision - 1)[who]
	after, lives := h.at(ev.Revision)[who]
	if lived != (ev.Before != nil) || lives != (ev.Lease != nil) || ev.At != h.model.wall {
		t.Fatalf("event %+v, lived before %v, after %v", ev, lived, lives)
	}
	if lived && !reflect.DeepEqual(slotless(*ev.Before), before) {
		t.Fatalf("before revision %d: %+v, want %+v", ev.Revision, ev.Before, before)
	}
	if lives && !reflect.DeepEqual(timeless(*ev.Lease), timeless(after)) {
		t.Fatalf("after revision %d: %+v, want %+v", ev.Revision, ev.Lease, after)
	}
}

// at returns the leases that were live at the end of a revision.
func (h *modelHistory) at(revision uint64) map[core.Identity]lease.Lease {
	if past := h.model.past; revision < uint64(len(past)) {
		return past[revision]
	}
	return h.model.present()
}

// dropped returns the revision of the newest event forgotten.
func (h *modelHistory) dropped() uint64 {
	if h.gone == 0 {
		return 0
	}
	return h.events[h.gone-1].Revision
}

// compare compares all queries about the past with the model.
func (h *modelHistory) compare(t *rapid.T, s *Replica) {
	h.compareEvents(t, s)
	h.compareHistory(t, s)
	h.compareTimes(t, s)
	h.compareList(t, s)
}

func (h *modelHistory) compareEvents(t *rapid.T, s *Replica) {
	after := rapid.Uint64Range(0, s.Revision()+1).Draw(t, "after")
	limit := rapid.IntRange(0, 4).Draw(t, "events at most")
	var want []history.Event
	for _, ev := range h.events[h.gone:] {
		if ev.Revision > after && len(want) < limit && after >= h.dropped() {
			want = append(want, ev)
		}
	}
	got, kept := s.History().EventsAfter(after, limit)
	if kept != (after >= h.dropped()) || !reflect.DeepEqual(got, want) {
		t.Fatalf("events after %d (forgotten up to %d), kept %v: %s\nwant %s", after, h.dropped(), kept, show(got), show(want))
	}
	oldest := h.dropped() + 1
	if h.gone < len(h.events) {
		oldest = h.events[h.gone].Revision
	}
	if got := s.History().OldestEvent(); got != oldest {
		t.Fatalf("the oldest event is %d, want %d", got, oldest)
	}
}

func (h *modelHistory) compareHistory(t *rapid.T, s *Replica) {
	ns, id := testbed.SomeNS.Draw(t, "history ns"), testbed.SomeID.Draw(t, "history id")
	limit := rapid.IntRange(0, 6).Draw(t, "history at most")
	before := rapid.OneOf(rapid.Just(uint64(0)), rapid.Uint64Range(1, s.Revision()+1)).Draw(t, "history before")
	var want []history.Event
	for _, ev := range slices.Backward(h.events[h.gone:]) {
		if ev.NS == ns && ev.ID == id && (before == 0 || ev.Revision < before) && len(want) < limit {
			want = append(want, ev)
		}
	}
	if got := s.History().EventsOf(ns, id, before, limit); !reflect.DeepEqual(got, want) {
		t.Fatalf("history of %s/%s before %d: %s\nwant %s", ns, id, before, show(got), show(want))
	}
}

func (h *modelHistory) compareTimes(t *rapid.T, s *Replica) {
	wall := rapid.Int64Range(-1, h.model.wall+1).Draw(t, "at")
	want := uint64(0)
	for _, ev := range h.events {
		if ev.At <= wall {
			want = ev.Revision
		}
	}
	if wall >= h.model.wall {
		want = h.model.revision
	}
	got, kept := s.History().RevisionAt(wall)
	if kept != (want >= h.dropped()) || kept && got != want {
		t.Fatalf("revision at %d is %d, %v, want %d; forgotten up to %d", wall, got, kept, want, h.dropped())
	}
}

func (h *modelHistory) compareList(t *rapid.T, s *Replica) {
	q := drawQuery(t)
	revision := rapid.Uint64Range(0, s.Revision()+1).Draw(t, "as of")
	want := listed(h.at(revision), q)
	for i := range want {
		want[i] = timeless(want[i])
	}
	page, kept := s.Query().ListAt(q, revision)
	if kept != (revision >= h.dropped()) {
		t.Fatalf("revision %d is kept: %v; forgotten up to %d", revision, kept, h.dropped())
	}
	if n := min(q.Limit, len(want)); kept && (page.More != (n < len(want)) || !reflect.DeepEqual(page.Leases, want[:n:n]) && n > 0) {
		t.Fatalf("%+v\nat revision %d lists %+v\nwant %+v", q, revision, page, want)
	}
}

func show(events []history.Event) (all string) {
	for i := range events {
		ev := &events[i]
		all += fmt.Sprintf("\n%+v\n  lease %+v\n  before %+v\n  end record %+v", *ev, ev.Lease, ev.Before, ev.EndRecord)
	}
	return all
}

// unslotted returns an event without slots, as the event log returns it.
func unslotted(ev history.Event) history.Event {
	if ev.Lease != nil {
		ev.Lease = new(slotless(*ev.Lease))
	}
	if ev.Before != nil {
		ev.Before = new(slotless(*ev.Before))
	}
	return ev
}

func slotless(l lease.Lease) lease.Lease {
	l.Slot = 0
	return l
}

// timeless returns a lease without the fields that renewals change.
func timeless(l lease.Lease) lease.Lease {
	l.Seq, l.Renewals, l.Missed, l.RenewedAt, l.Slot = 0, 0, 0, 0, 0
	return l
}
