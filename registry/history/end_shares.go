package history

import (
	"container/heap"
	"strings"

	"github.com/rollcall/rollcall/internal/lib/minheap"
	"github.com/rollcall/rollcall/registry/lease"
)

// The weights of end records. They are part of the rules.
const (
	// endWeight is the weight of a record without its details. With it the weights follow whichever
	// default limit is reached first, that of count or that of bytes.
	endWeight = 2048
	// routineAcross multiplies routine records where namespaces are compared. So visits cannot take
	// the last three quarters of a list from the deaths of another namespace, nor deaths the last quarter.
	routineAcross = 3
	// routineWithin multiplies routine records where the queues of a namespace are compared. It is
	// finite, so that a service that keeps failing leaves space for the latest ends of other leases.
	routineWithin = 64
)

// endShares divides a list of end records by namespace and service, to find the record to drop
// first. It has no persisted state: its order depends only on the kept records, so a loaded replica
// has the same order.
type endShares struct {
	namespaces map[string]*endShare
	heaviest   weightHeap // of *endShare
}

// endShare has the end records of one namespace in one list.
type endShare struct {
	rank
	ns       string
	queues   map[string]*endQueue // by queueName
	heaviest weightHeap           // of *endQueue
}

// endQueue has the end records of one service, or the visits of a namespace. Its records are routine
// unless one of them is a death. A service keeps its clean ends together with its deaths, because
// they tell which deaths were made up for.
type endQueue struct {
	rank
	share        *endShare
	name         string
	oldest, last *End
	size         uint64 // the sum of endWeight and the details of its records
	deaths       int    // 0 for visits
}

// visits names the queue of the ends that say nothing about a service. No service has this name.
const visits = ":"

// queueName returns the service of an end record, or visits for a device, a membership, a lease
// whose id can be that of a contender, and a clean end without a service.
func (e *End) queueName(relations *lease.Relations) string {
	switch {
	case relations.Owner != "", e.Details.IsNested(relations):
		return visits
	case e.Service != "":
		return e.Service
	case !e.Died(), !relations.Pinged && strings.Contains(e.ID, ":"):
		return visits
	}
	return ""
}

// victim returns the oldest record of the heaviest queue of the heaviest namespace. The list must
// not be empty.
func (s *endShares) victim() *End {
	share := s.heaviest[0].(*endShare)
	queue := share.heaviest[0].(*endQueue)
	return queue.oldest
}

// add appends the newest record of the list to the queue of that name.
func (s *endShares) add(end *End, name string) {
	share := s.namespaces[end.NS]
	if share == nil {
		share = &endShare{ns: end.NS, queues: make(map[string]*endQueue)}
		s.namespaces[end.NS] = share
		heap.Push(&s.heaviest, share)
	}

	q := share.queues[name]
	if q == nil {
		q = &endQueue{share: share, name: name, oldest: end}
		share.queues[name] = q
		heap.Push(&share.heaviest, q)
	} else {
		q.last.newer = end
	}

	end.queue = q
	end.older = q.last
	q.last = end
	s.reweigh(q, end, 1)
}

func (s *endShares) remove(end *End) {
	q := end.queue
	if end.older == nil {
		q.oldest = end.newer
	} else {
		end.older.newer = end.newer
	}
	if end.newer == nil {
		q.last = end.older
	} else {
		end.newer.older = end.older
	}

	end.queue = nil
	end.older = nil
	end.newer = nil
	s.reweigh(q, end, -1)
}

// reweigh counts a record that a queue has gained (1) or lost (-1), and restores the order.
func (s *endShares) reweigh(q *endQueue, end *End, delta int) {
	share := q.share
	share.weight -= q.weigh(routineAcross)
	q.size += uint64(delta * (endWeight + len(end.Details)))
	if q.name != visits && end.Died() {
		q.deaths += delta
	}
	share.weight += q.weigh(routineAcross)

	if q.oldest == nil {
		heap.Remove(&share.heaviest, q.index)
		delete(share.queues, q.name)
	} else {
		q.weight = q.weigh(routineWithin)
		q.since = q.oldest.Revision
		heap.Fix(&share.heaviest, q.index)
	}

	if len(share.queues) == 0 {
		heap.Remove(&s.heaviest, share.index)
		delete(s.namespaces, share.ns)
	} else {
		share.since = share.heaviest[0].ranking().since
		heap.Fix(&s.heaviest, share.index)
	}
}

// weigh returns the size of the queue, multiplied by routine if it has no death.
func (q *endQueue) weigh(routine uint64) uint64 {
	if q.deaths > 0 {
		return q.size
	}
	return q.size * routine
}

// rank is the place of an element in a weightHeap.
type rank struct {
	weight uint64
	since  uint64 // revision of the record that the element would lose; it is unique, and breaks ties
	index  int
}

func (r *rank) ranking() *rank { return r }

// Before puts the heaviest element first.
func (r *rank) Before(other ranked) bool {
	o := other.ranking()
	return r.weight > o.weight || r.weight == o.weight && r.since < o.since
}

// SetIndex implements minheap.Element.
func (r *rank) SetIndex(i int) { r.index = i }

type ranked interface {
	minheap.Element[ranked]
	ranking() *rank
}

type weightHeap = minheap.Heap[ranked]
