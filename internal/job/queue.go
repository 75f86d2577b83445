package job

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/minheap"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/tables"
)

// eventBatch is how many events a queue reads under one lock.
const eventBatch = 512

// basisTables have the records of a basis.
var basisTables = [...]uint8{tables.Jobs, tables.Expectations, tables.RunHeartbeats}

// queue has the ids with a job's record or an expectation, in the order in which a Sweeper must examine them. An id
// whose basis has changed is due at once.
//
// It misses one change of a basis, which has no event: an end record is forgotten. That never calls for a commit.
type queue struct {
	byID   map[core.Identity]*waiting
	byTime minheap.Heap[*waiting]

	// Few jobs have one of these.
	found  map[core.Identity]*incident.Found
	advice map[core.Identity]string

	// How far the queue has followed the replica.
	positions [len(basisTables)]tables.Position
	mark      history.Mark
	revision  uint64
	events    []history.KeptEvent // a buffer
}

// waiting is an id in a queue.
type waiting struct {
	who   core.Identity
	basis basis // when it was last examined
	until int64 // cluster time
	index int   // in queue.byTime
}

// Before implements minheap.Element.
func (w *waiting) Before(other *waiting) bool { return w.until < other.until }

// SetIndex implements minheap.Element.
func (w *waiting) SetIndex(i int) { w.index = i }

func newQueue() *queue {
	return &queue{
		byID:   map[core.Identity]*waiting{},
		found:  map[core.Identity]*incident.Found{},
		advice: map[core.Identity]string{},
		events: make([]history.KeptEvent, 0, eventBatch),
	}
}

// follow makes the ids due whose basis has changed since the last call.
func (q *queue) follow(view ledger.View, now int64) {
	// The positions move before any basis is read, so the next call hears of every later change.
	written, hasAllRecords := q.readTables(view)
	granted, hasAllEvents := q.readEvents(view)

	changed := append(written, granted...)
	if !hasAllRecords || !hasAllEvents {
		isKnown := func(who core.Identity) bool { return q.byID[who] != nil }
		changed = slices.AppendSeq(slices.DeleteFunc(ledger.JobIDs(view), isKnown), maps.Keys(q.byID))
	}

	for _, who := range changed {
		var current basis
		view(func(r *registry.Replica, _ time.Duration) { current = readBasis(r, who) })
		q.note(who, current, now)
	}
}

// readTables returns the ids whose records were written. They may be repeated.
func (q *queue) readTables(view ledger.View) (ids []core.Identity, complete bool) {
	complete = true
	for i, table := range basisTables {
		var keys []tables.Key
		var remembered bool
		view(func(r *registry.Replica, _ time.Duration) {
			keys, q.positions[i], remembered = r.Tables().Changes(table, q.positions[i])
		})

		complete = complete && remembered
		for _, k := range keys {
			if who, ok := ledger.JobOf(k); ok {
				ids = append(ids, who)
			}
		}
	}
	return ids, complete
}

// readEvents returns the ids of the queue whose lease has begun, ended or been replaced. They may be repeated.
func (q *queue) readEvents(view ledger.View) (ids []core.Identity, complete bool) {
	defer clear(q.events[:eventBatch]) // or else they would keep dropped events alive

	var change history.Change
	for more := true; more; {
		view(func(r *registry.Replica, _ time.Duration) { more, complete = q.nextEvents(r) })

		for _, e := range q.events {
			e.Read(&change)
			w := q.byID[core.Identity{NS: change.NS, ID: change.ID}]
			if w != nil && change.Before.Epoch != change.After.Epoch {
				ids = append(ids, w.who)
			}
		}
	}
	return ids, complete
}

// nextEvents fills the buffer with the next events. If some were lost, it skips to the present.
func (q *queue) nextEvents(r *registry.Replica) (more, complete bool) {
	mark := r.History().Mark()
	q.events = q.events[:0]
	complete = mark.Continues(q.mark)
	if complete && len(q.byID) > 0 {
		q.events, complete = r.History().AppendKeptEvents(q.events, q.revision)
	}

	q.mark, q.revision = mark, r.Revision()
	if more = len(q.events) == eventBatch; more {
		q.revision = q.events[eventBatch-1].Revision
	}
	return more, complete
}

// note takes the current basis of an id.
func (q *queue) note(who core.Identity, current basis, now int64) {
	w := q.byID[who]

	switch {
	case current.stored == "" && current.expectation == "":
		q.remove(who)
	case w == nil:
		w = &waiting{who: who, until: now}
		q.byID[who] = w
		heap.Push(&q.byTime, w)
	case w.basis != current && w.until > now:
		w.until = now
		heap.Fix(&q.byTime, w.index)
	}
}

func (q *queue) remove(who core.Identity) {
	if w := q.byID[who]; w != nil {
		heap.Remove(&q.byTime, w.index)
		delete(q.byID, who)
		delete(q.found, who)
		delete(q.advice, who)
	}
}

// firstDue returns the id that has been due for the longest time, if any is.
func (q *queue) firstDue(now int64) (_ core.Identity, isDue bool) {
	if len(q.byTime) == 0 || q.byTime[0].until > now {
		return core.Identity{}, false
	}
	return q.byTime[0].who, true
}

// settle notes what a sweep has learned of an id of the queue.
func (q *queue) settle(who core.Identity, result swept) {
	w := q.byID[who]
	w.basis, w.until = result.basis, result.until
	heap.Fix(&q.byTime, w.index)

	delete(q.found, who)
	if result.found != nil {
		q.found[who] = result.found
	}

	delete(q.advice, who)
	if result.advice != "" {
		q.advice[who] = result.advice
	}
}

// findings returns a copy of the findings, by namespace and id.
func (q *queue) findings() (list []incident.Found) {
	for _, found := range q.found {
		list = append(list, *found)
	}

	sorting.Func(list, func(a, b incident.Found) int {
		return cmp.Or(cmp.Compare(a.NS, b.NS), cmp.Compare(a.Subject.Name, b.Subject.Name))
	})
	return list
}
