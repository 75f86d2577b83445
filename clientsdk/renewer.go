package clientsdk

import (
	"container/heap"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	minBatch = 16   // fewer heartbeats that are due together go one by one
	maxBatch = 1000 // fits into a frame of a session

	// minSleep is the least difference between the machine's clocks that counts as a sleep.
	minSleep = time.Millisecond
)

// renewer is the loop that schedules the heartbeats of all leases of a client. Keepers are parked in it
// between heartbeats. When a heartbeat is due, the renewer resumes its keeper, or sends it in a batch
// with the others that are due soon. The loop runs while keepers are waiting.
type renewer struct {
	client    *Client
	endpoints *transport.Rotation // of the batches
	changed   chan struct{}       // of capacity 1: the loop must set its timer again

	mu         sync.Mutex // guards the fields below, and the parking of each keeper
	waiting    keeperHeap
	running    bool
	clockCheck time.Duration // the shortest pace.clockCheck since the loop began
	batches    batchSupport
}

// parking is the renewer's part of a keeper.
type parking struct {
	// A parked keeper has no goroutine. Either it waits in the heap, or its heartbeat is in a batch.
	index int // in the heap, or -1
	batch *leaseBatch

	due   time.Time
	woken bool // wake was called while the keeper was not parked
}

func newRenewer(c *Client) *renewer {
	return &renewer{client: c, endpoints: c.transport.NewRotation(), changed: make(chan struct{}, 1)}
}

// park takes over a keeper until its next heartbeat. It returns false if the keeper was woken since
// the last call. Then the caller keeps it, and must handle its events.
func (r *renewer) park(k *keeper) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.parkLocked(k)
}

// parkAll parks the keepers of a batch in one step. If their next heartbeats are due already, the loop
// would otherwise find too few of them for another batch.
func (r *renewer) parkAll(keepers []*keeper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range keepers {
		if !r.parkLocked(k) {
			go k.keepLease()
		}
	}
}

func (r *renewer) parkLocked(k *keeper) bool {
	if k.parking.woken {
		k.parking.woken = false
		return false
	}

	k.parking.due = time.Now().Add(k.untilHeartbeat())
	heap.Push(&r.waiting, k)

	switch check := k.pace.clockCheck(); {
	case !r.running: // if the client is closed, the end of its context wakes the keeper
		now := r.client.clock.Now()
		r.running, r.clockCheck = r.client.spawn(func() { r.run(now) }), check
	case k.parking.index == 0 || check < r.clockCheck:
		r.clockCheck = min(r.clockCheck, check)
		notify.Wake(r.changed)
	}
	return true
}

// wake resumes a parked keeper, also if its heartbeat is in a batch. The keeper then ignores the result
// of that batch. If the keeper is not parked, its next call of park fails.
func (r *renewer) wake(k *keeper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch p := &k.parking; {
	case p.index >= 0:
		heap.Remove(&r.waiting, p.index)
	case p.batch != nil:
		p.batch = nil
	default:
		p.woken = true
		return
	}
	go k.keepLease()
}

// run sends the heartbeats when they are due, until no keeper waits or the client is closed.
func (r *renewer) run(last bootclock.Instant) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		now := r.client.clock.Now()
		wait, more := r.dispatch(r.client.clock.Slept(last) >= minSleep)
		if !more {
			return
		}
		last = now

		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-r.changed:
		case <-r.client.base.Done():
			return
		}
	}
}

// dispatch starts the heartbeats that are due, and returns the time until its next call.
func (r *renewer) dispatch(slept bool) (wait time.Duration, more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	if slept { // package time has stood still
		for _, k := range r.waiting {
			k.parking.due = now.Add(k.untilHeartbeat())
		}
		heap.Init(&r.waiting)
	}

	for len(r.waiting) > 0 && !r.waiting[0].parking.due.After(now) {
		if crowd := r.takeCrowd(now); len(crowd) > 0 {
			r.startBatch(crowd)
		} else {
			go r.waiting.pop().keepLease()
		}
	}

	if r.running = len(r.waiting) > 0; !r.running {
		return 0, false
	}
	return min(time.Until(r.waiting[0].parking.due), r.clockCheck), true
}

// takeCrowd takes the first keeper out of the heap, and those that can share a batch with it. If they
// are too few, it takes none.
func (r *renewer) takeCrowd(now time.Time) (crowd []*keeper) {
	first := r.waiting[0]
	if !first.mayBatch() || now.Before(r.batches.pausedUntil) {
		return nil
	}

	var others []*keeper
	for end := now.Add(first.pace.lead()); len(r.waiting) > 0 && len(crowd) < maxBatch && !r.waiting[0].parking.due.After(end); {
		if k := r.waiting.pop(); k.mayBatch() && k.parking.due.Sub(now) <= k.pace.lead() {
			crowd = append(crowd, k)
		} else {
			others = append(others, k)
		}
	}

	if len(crowd) < minBatch {
		crowd, others = nil, append(others, crowd...)
	}
	for _, k := range others {
		heap.Push(&r.waiting, k)
	}
	return crowd
}

// mayBatch reports whether the next heartbeat may be part of a batch. A lock must not wait for other
// leases, a ticket's rate limit counts single heartbeats, and the other cases need the keeper's goroutine.
func (k *keeper) mayBatch() bool {
	return k.lease.lock.name == "" && k.client.config.Ticket == nil && !k.leavesOnClose && !k.drain
}

// keeperHeap orders keepers by the time of their next heartbeat. It implements heap.Interface.
type keeperHeap []*keeper

func (h keeperHeap) Len() int           { return len(h) }
func (h keeperHeap) Less(i, j int) bool { return h[i].parking.due.Before(h[j].parking.due) }

func (h keeperHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].parking.index, h[j].parking.index = i, j
}

func (h *keeperHeap) Push(x any) {
	k := x.(*keeper)
	k.parking.index, *h = len(*h), append(*h, k)
}

func (h *keeperHeap) Pop() any {
	last := len(*h) - 1
	k := (*h)[last]
	k.parking.index, (*h)[last] = -1, nil
	*h = (*h)[:last]
	return k
}

func (h *keeperHeap) pop() *keeper { return heap.Pop(h).(*keeper) }
