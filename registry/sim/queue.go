package sim

import (
	"math/bits"
	"time"
)

// kind says what an event does. World.handleEvent runs the events.
type kind uint8

const (
	evHeartbeat kind = iota // timers of a process; arg is its generation
	evElection
	evApply
	evBatch
	evNotice
	evNotify
	evSave
	evAppend // messages between nodes; arg is the index of the message
	evAck
	evArrive // requests; arg is the index of the request
	evForward
	evReply
	evClient // timers of a client; arg is the number of the attempt
	evTimeout
	evWatch // timer of a watcher
	evFlip  // faults
	evStart
	evDisk
	evHeal
	evFault
	evCheck
	evPost // timers of a mail client; arg is the number of the attempt
	evPostTimeout
	evAdmin     // timer of the admin
	evApp       // timer of the app
	evInterrupt // the leader is killed during a cascade
)

// event is something that happens to a node or a client at a certain time.
type event struct {
	at   time.Duration
	tie  uint32 // order of creation, which decides between events at the same time
	kind kind
	to   int8
	arg  uint32
}

func (a *event) before(b *event) bool { return a.at < b.at || a.at == b.at && a.tie < b.tie }

// The ring of a queue covers about two seconds. Nearly all events are less than that
// ahead.
const (
	bucketBits = 24 // length of a bucket: 2^24 ns, about 17 ms
	ringSize   = 128
)

// queue is a calendar queue: a ring of short lists, one for each bucket of time, and a
// heap for later events. It reuses its memory for the next seed.
type queue struct {
	ties   uint32
	now    time.Duration
	ring   [ringSize][]event // the earliest event comes last, once the list is sorted
	full   [ringSize / 64]uint64
	sorted [ringSize / 64]uint64 // one bit for each list: it is sorted
	later  heap
}

func (q *queue) reset() {
	q.ties, q.now, q.later = 0, 0, q.later[:0]
	for i := range q.ring {
		q.ring[i] = q.ring[i][:0]
	}
	clear(q.full[:])
	clear(q.sorted[:])
}

func (q *queue) push(at time.Duration, k kind, to int, arg uint32) {
	q.ties++
	e := event{at, q.ties, k, int8(to), arg}
	if at>>bucketBits-q.now>>bucketBits >= ringSize {
		q.later.push(e)
		return
	}
	i := int(at>>bucketBits) % ringSize
	word, bit := i/64, uint64(1)<<(i%64)
	list := append(q.ring[i], e)
	if q.full[word]&bit != 0 && q.sorted[word]&bit != 0 {
		insertSorted(list, len(list)-1)
	} else if q.full[word]&bit == 0 {
		q.sorted[word] |= bit // a list with one event is sorted
	} else {
		q.sorted[word] &^= bit
	}
	q.full[word] |= bit
	q.ring[i] = list
}

// insertSorted moves the event at i to its place in the sorted list before it. The
// latest event comes first.
func insertSorted(list []event, i int) {
	e := list[i]
	for ; i > 0 && list[i-1].before(&e); i-- {
		list[i] = list[i-1]
	}
	list[i] = e
}

// nextList returns the index of the list that holds the next event of the ring, or -1
// if the ring is empty.
func (q *queue) nextList() int {
	start := int(q.now>>bucketBits) % ringSize
	word := start / 64
	if w := q.full[word] &^ (1<<(start%64) - 1); w != 0 {
		return word*64 + bits.TrailingZeros64(w)
	}
	for range len(q.full) {
		word = (word + 1) % len(q.full)
		if w := q.full[word]; w != 0 {
			return word*64 + bits.TrailingZeros64(w)
		}
	}
	return -1
}

// next returns the next event, and the index of the list whose last event it is, or -1
// if it is in the heap. The queue is never empty.
func (q *queue) next() (*event, int) {
	i := q.nextList()
	if i < 0 {
		return &q.later[0], -1
	}
	list := q.ring[i]
	if word, bit := i/64, uint64(1)<<(i%64); q.sorted[word]&bit == 0 {
		for j := 1; j < len(list); j++ {
			insertSorted(list, j)
		}
		q.sorted[word] |= bit
	}
	e := &list[len(list)-1]
	if len(q.later) > 0 && q.later[0].before(e) {
		return &q.later[0], -1
	}
	return e, i
}

// removeNext removes the event that next returned.
func (q *queue) removeNext(i int) {
	if i < 0 {
		q.later.pop()
		return
	}
	q.ring[i] = q.ring[i][:len(q.ring[i])-1]
	if len(q.ring[i]) == 0 {
		q.full[i/64] &^= 1 << (i % 64)
	}
}

// heap is a heap of events in which each node has four children.
type heap []event

func (q *heap) push(e event) {
	h := append(*q, e)
	i := len(h) - 1
	for i > 0 {
		parent := (i - 1) / 4
		if !e.before(&h[parent]) {
			break
		}
		h[i] = h[parent]
		i = parent
	}
	h[i] = e
	*q = h
}

func (q *heap) pop() {
	last := len(*q) - 1
	e := (*q)[last]
	*q = (*q)[:last]
	if last > 0 {
		q.siftDown(e)
	}
}

// siftDown puts e at the root and moves it down to its place.
func (q *heap) siftDown(e event) {
	h := *q
	i := 0
	for {
		child := 4*i + 1
		if child >= len(h) {
			break
		}
		least := child
		for c := child + 1; c < min(child+4, len(h)); c++ {
			if h[c].before(&h[least]) {
				least = c
			}
		}
		if !h[least].before(&e) {
			break
		}
		h[i] = h[least]
		i = least
	}
	h[i] = e
}

// random is the generator SplitMix64, whose state is one word.
type random uint64

func (r *random) next() uint64 {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// n returns a random number from 0 to n-1.
func (r *random) n(n int) int {
	hi, _ := bits.Mul64(r.next(), uint64(n))
	return int(hi)
}

// p returns true with the given probability.
func (r *random) p(probability float64) bool {
	return float64(r.next()>>11)/(1<<53) < probability
}

// between returns a random duration in [lo, hi].
func (r *random) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(r.n(int(hi-lo+1)))
}

// about returns a random duration that differs from d by at most a tenth.
func (r *random) about(d time.Duration) time.Duration {
	return r.between(d-d/10, d+d/10)
}
