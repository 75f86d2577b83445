package history

import (
	"cmp"
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Audit checks the index and the counts of the event log. It computes the store's share of
// core.State.Sum from all events and end records. It is for tests.
func Audit(s *Store) (sum uint64, err error) {
	for i := range s.ends.lists {
		for end := s.ends.lists[i].oldest; end != nil; end = end.next {
			sum += end.digest()
		}
	}
	for i := range s.events.count {
		e := s.events.at(i)
		sum += digestEvent(e.revision, e.record)
	}
	return sum, cmp.Or(auditIndex(&s.events), auditRecords(&s.events))
}

// WeightOf returns how much an event counts against Limits.EventBytes. It is for tests.
func WeightOf(ev *Event, clusterMS uint64) uint64 {
	return eventRecord(appendEvent(nil, ev, clusterMS)).weight()
}

// auditIndex checks that the log finds the events of each id, and knows which ids flap.
func auditIndex(log *eventLog) error {
	last := make(map[core.Identity]int)
	for i := range log.count {
		h := log.at(i).record.head()
		who := core.Identity{NS: h.ns, ID: h.id}

		want, seen := last[who]
		if !seen {
			want = -1
		}
		if got := log.previous(i); got != want {
			return fmt.Errorf("event %d of %v: the one before it is %d, want %d", i, who, got, want)
		}
		last[who] = i
	}

	flaps := 0
	for who, want := range last {
		flaps += log.at(want).penalty.flapCount()
		if got := log.newestOf(log.hash(who.NS, who.ID), who.NS, who.ID); got != want {
			return fmt.Errorf("the last event of %v is %d, want %d", who, got, want)
		}
	}

	if flaps != log.flaps {
		return fmt.Errorf("%d ids flap, counted %d", flaps, log.flaps)
	}
	if len(last) != log.newest.Len() {
		return fmt.Errorf("%d ids, %d known", len(last), log.newest.Len())
	}
	return nil
}

// auditRecords recounts the weight and the steps back, and checks that a BlockFilter can read each record.
func auditRecords(log *eventLog) error {
	var weight uint64
	var stepsBack int
	var keys []uint32
	for i := range log.count {
		encoded := log.at(i).record
		weight += encoded.weight()
		stepsBack += log.stepBackTo(i)

		keys = encoded.appendKeys(keys[:0], lease.ByService)
		if len(keys) == 0 {
			return fmt.Errorf("event %d has no key for its service", i)
		}
	}

	if weight != log.bytes {
		return fmt.Errorf("events weigh %d, counted %d", weight, log.bytes)
	}
	if stepsBack != log.stepsBack {
		return fmt.Errorf("%d steps back, counted %d", stepsBack, log.stepsBack)
	}
	return nil
}
