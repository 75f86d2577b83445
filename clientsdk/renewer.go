package clientsdk

import (
	"container/heap"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	minBatch = 16   // fewer heartbeats that are due together go one by one
	maxBatch = 1000 // fits into a frame of a session

	// minSleep is the least difference between the machine's clocks that counts as a sleep.
	minSleep = time.Millisecond

	// maxBatchPause is the longest time for which a client renews singly after a refused batch.
	maxBatchPause = time.Hour
	// healthLinger is how long a healthy lease waits for the checks of the others in its batch.
	healthLinger = 10 * time.Millisecond
)

// renewer is the loop that sends the heartbeats of all leases of a client. A keeper is parked in it as
// long as it holds an epoch and has no event to handle. The loop runs while keepers are waiting.
type renewer struct {
	client    *Client
	endpoints *transport.Rotation // of the batches
	changed   chan struct{}       // of capacity 1: the loop must set its timer again

	mu         sync.Mutex // guards the fields below, and the parking of each keeper
	waiting    keeperHeap
	running    bool
	clockCheck time.Duration // the shortest pace.clockCheck since the loop began

	// An older node, a proxy or a limit may refuse batches and still accept single heartbeats.
	proven      bool // a batch has succeeded since the last refusal
	refusals    int  // in a row
	pausedUntil time.Time
}

// parking is the renewer's part of a keeper. A parked keeper has no goroutine. Either it waits in the
// heap, or its heartbeat is being sent.
type parking struct {
	index       int // in the heap, or -1
	sending     *leaseRenewal
	due         time.Time
	latestStart time.Time // when a heartbeat must begin at the latest; zero if there is no hurry
}

// park takes over keepers until their next heartbeats, and resumes those that have an event. It does so in
// one step, or the loop might find too few of them for another batch.
func (r *renewer) park(keepers ...*keeper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range keepers {
		r.schedule(k)
	}
}

// schedule parks a keeper, or parks it again after a change. The caller holds mu.
func (r *renewer) schedule(k *keeper) {
	p := &k.parking
	if p.index >= 0 {
		heap.Remove(&r.waiting, p.index)
	}
	if k.hasEvent() {
		go k.keepLease()
		return
	}

	if !p.latestStart.IsZero() {
		k.next, p.latestStart = k.next.sooner(r.client.clock, time.Until(p.latestStart)), time.Time{}
	}
	p.due = time.Now().Add(k.untilHeartbeat())
	heap.Push(&r.waiting, k)

	switch check := k.pace.clockCheck(); {
	case !r.running: // if the client is closed, the end of its context wakes the keeper
		now := r.client.clock.Now()
		r.running, r.clockCheck = r.client.spawn(func() { r.run(now) }), check
	case p.index == 0 || check < r.clockCheck:
		r.clockCheck = min(r.clockCheck, check)
		notify.Wake(r.changed)
	}
}

// wake has a keeper handle a new event. That waits for a heartbeat in flight, unless the lease has ended.
// A single heartbeat ends with it, and a batch goes on without it.
func (r *renewer) wake(k *keeper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch p := &k.parking; {
	case p.sending != nil && !p.sending.single && k.lease.ctx.Err() != nil:
		p.sending = nil
		r.schedule(k)
	case p.index >= 0:
		r.schedule(k)
	}
}

// renewWithin has a heartbeat of each keeper begin at a random time within d and its pace.clockCheck.
func (r *renewer) renewWithin(d time.Duration, keepers ...*keeper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range keepers {
		by := time.Now().Add(rand.N(min(d, pace{k.lease.TTL()}.clockCheck()) + 1))
		if p := &k.parking; p.latestStart.IsZero() || by.Before(p.latestStart) {
			p.latestStart = by
		}
		if k.parking.index >= 0 {
			r.schedule(k)
		}
	}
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
	if slept { // timers do not count the sleep
		for _, k := range r.waiting {
			k.parking.due = now.Add(k.untilHeartbeat())
		}
		heap.Init(&r.waiting)
	}

	for len(r.waiting) > 0 && !r.waiting[0].parking.due.After(now) {
		r.start(r.takeBatch(now))
	}

	if r.running = len(r.waiting) > 0; !r.running {
		return 0, false
	}
	return min(time.Until(r.waiting[0].parking.due), r.clockCheck), true
}

// takeBatch takes the first keeper out of the heap, and those that can share a batch with it unless they
// are too few.
func (r *renewer) takeBatch(now time.Time) (group []*keeper) {
	first := r.waiting.pop()
	if group = append(group, first); !first.mayBatch() || now.Before(r.pausedUntil) {
		return group
	}

	var others []*keeper
	for end := now.Add(first.pace.lead()); len(r.waiting) > 0 && len(group) < maxBatch && !r.waiting[0].parking.due.After(end); {
		if k := r.waiting.pop(); k.mayBatch() && k.parking.due.Sub(now) <= k.pace.lead() {
			group = append(group, k)
		} else {
			others = append(others, k)
		}
	}

	if len(group) < minBatch {
		group, others = group[:1], append(others, group[1:]...)
	}
	for _, k := range others {
		heap.Push(&r.waiting, k)
	}
	return group
}

// start sends the heartbeats of keepers that have left the heap. A keeper with a health check makes that
// first, on its own goroutine, so that a slow check delays no other lease. The caller holds mu.
func (r *renewer) start(group []*keeper) {
	s := new(leaseRenewal)
	routine := group[0].isRoutine() && !group[0].hasSlept()
	for _, k := range group {
		if k.health != nil && !k.checked {
			go k.checkHealth(len(group) > 1)
			continue
		}
		if len(s.beats) == 0 || k.pace.ttl < s.pace.ttl {
			s.lead, s.pace = k, k.pace
		}

		h := k.lease.currentHold()
		s.beats = append(s.beats, &beat{BeatResult: BeatResult{ID: h.id, Epoch: h.epoch, Seq: k.seq + 1}, ttl: h.ttl, keeper: k})
		k.parking.sending, k.checked, k.sendSingly = s, false, false
		routine = routine && k.next.routine && k.lease.Status().State == Connected
	}
	if len(s.beats) == 0 {
		return
	}

	s.client, s.owner, s.single = r.client, s, len(s.beats) == 1
	if routine {
		s.background = s.pace.longestWait()
	}
	r.client.wg.Go(s.run) // safe without spawn, because Close still waits for the loop
}

// refusesBatch notes how a try of a batch has ended, and reports whether single heartbeats may succeed
// instead. Once batches are proven, a node that is away or has no leader is no reason for a flood of those.
//
// A refusal stops batches for the TTL, and each further one for twice as long. So refusals do not fill
// the logs and the audit of the nodes.
func (r *renewer) refusesBatch(err error, ttl time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.proven, r.refusals = true, 0
		return false
	}
	if code := CodeOf(err); r.proven && IsRetryable(err) && (code == "" || code == wire.CodeNoLeader) {
		return false
	}

	if now := time.Now(); !now.Before(r.pausedUntil) { // else a batch of the same round was refused
		r.refusals++
		r.pausedUntil = now.Add(backoff.Exponential{First: min(ttl, maxBatchPause), Max: maxBatchPause}.Delay(r.refusals))
		r.client.log.Debug("a batch of heartbeats was refused, so the client renews its leases one by one", "error", err)
	}
	r.proven = false
	return true
}

// leaseRenewal is the next heartbeat of one keeper or of many.
type leaseRenewal struct {
	renewal

	beats   []*beat
	lead    *keeper                // has the shortest TTL, and its timing applies to all
	token   *transport.BearerToken // at the beginning of the last try
	refused bool                   // the leases of the batch must be renewed one by one
}

// run renews the leases, and parks their keepers again.
func (s *leaseRenewal) run() {
	// A single heartbeat has the context, the endpoints and the statistics of its lease.
	r, ctx := s.client.renewer, s.lead.lease.ctx
	var tries []func(*keeper)
	if s.Retrier = s.lead.Retrier; !s.single {
		s.Retrier, ctx = s.client.transport.NewRetrier(r.endpoints), s.client.base
		s.OnTry = func(rtt time.Duration, err error) {
			tries = append(tries, func(k *keeper) { k.recordRoundTrip(rtt, err) })
		}
	}

	began := time.Now().Add(s.background) // see pace.routineInterval
	if s.send(ctx, s.beats) == nil && !s.single {
		r.refusesBatch(nil, 0)
	}

	var keepers []*keeper
	for _, b := range s.claim() {
		k := b.keeper
		k.seq, k.pace.ttl, keepers = b.Seq, b.ttl, append(keepers, k)
		if late := k.late.Load(); late != s {
			k.late.CompareAndSwap(late, nil) // ignore a late response to an older heartbeat
		}

		switch gone, _ := errors.AsType[*LostError](b.Err); {
		case ctx.Err() != nil || k.lease.ctx.Err() != nil:
		case gone != nil:
			k.lost.Store(gone)
		case b.Code != "" || b.Err != nil && s.refused: // the response to a single heartbeat says why
			k.next, k.sendSingly, k.checked = heartbeatTime{from: s.client.clock.Now()}, true, true
		default:
			for _, record := range tries {
				record(k)
			}
			k.next = k.nextAfter(ctx, b.Err, time.Since(began))
		}
	}
	r.park(keepers...)
}

// claim returns the heartbeats whose keepers wake has not taken away. The caller then owns those.
func (s *leaseRenewal) claim() (beats []*beat) {
	s.client.renewer.mu.Lock()
	defer s.client.renewer.mu.Unlock()
	for _, b := range s.beats {
		if p := &b.keeper.parking; p.sending == s {
			p.sending, beats = nil, append(beats, b)
		}
	}
	return beats
}

func (s *leaseRenewal) prepare(k *transport.Call) {
	s.token, k.Patience = s.client.transport.Credentials.Last(), s.lead.patience(k.Direct)
	if !s.single {
		k.RTTMS = s.lead.lease.currentHold().rttMS
	}
}

// receive starts T again for the leases that were renewed. A response that comes after the last try
// also makes a lease Connected, or has the next heartbeat find out whether its epoch has ended.
func (s *leaseRenewal) receive(results []beat, reply transport.Reply, err error) {
	for i := range results {
		b, k := &results[i], results[i].keeper
		renewed := err == nil && b.Acknowledged()
		if renewed {
			k.trips.add(reply.RTT)
			k.lease.applyRenewal(b, reply)
		}

		switch {
		case !s.gaveUp.Load():
		case renewed:
			k.late.Store(s)
			s.client.renewer.wake(k)
		case b.Gone() || lostBy(err, "", 0) != nil:
			k.lease.renewNow()
		}
	}
}

func (s *leaseRenewal) afterFailure(n int, _ transport.Reply, err error, took time.Duration) (time.Duration, error) {
	k, b := s.lead, s.beats[0]
	if s.single {
		if gone := lostBy(err, b.ID, b.Epoch); gone != nil {
			return 0, gone
		}
		if s.client.transport.ReportRefusal("heartbeat", err); IsDenied(err) {
			k.lease.denial.Store(&transport.TokenDenial{Token: s.token, Err: err})
		}
		if b.skipSeq(err) {
			s.operation, s.tried = new(transport.Operation), false
		}
	} else {
		s.refused = s.client.renewer.refusesBatch(err, s.pace.ttl)
	}

	if n == heartbeatTries || s.refused {
		return 0, err
	}
	if s.background > 0 && k.leavesOnClose && errors.Is(err, transport.ErrLinkBroken) {
		return 0, nil // because cancelLeave waits for the end of this heartbeat
	}
	return k.beforeStop(max(s.pace.pauseBefore(n)-took, k.pauseAskedBy(err))), nil
}

// skipSeq chooses a new seq after the cluster has refused that of a single heartbeat, and returns whether
// it did. The cluster's seq is the same or higher if another process has this epoch, or if
// this machine was restored to an earlier state. It is much lower if the cluster was
// restored to an earlier state. In each case the next seq follows the cluster's.
func (b *beat) skipSeq(err error) bool {
	switch p, _ := errors.AsType[*wire.Problem](err); {
	case p != nil && p.CurrentSeq != nil:
		b.Seq = *p.CurrentSeq
	case CodeOf(err) != wire.CodeStaleSequence && !errors.Is(err, errSeqUsed):
		return false
	}
	b.Seq++
	return true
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
