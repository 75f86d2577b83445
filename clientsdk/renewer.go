package clientsdk

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/minheap"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	minBatch = 16   // fewer heartbeats that are due together go one by one
	maxBatch = 1000 // fits into a frame of a session

	// minSleep is the least difference between the machine's clocks that counts as a sleep.
	minSleep = time.Millisecond
)

// renewer is the loop that sends the heartbeats of all leases of a client. A keeper is parked in it as
// long as it holds an epoch and has no event to handle. The loop runs while keepers are waiting.
type renewer struct {
	client   *Client
	changed  chan struct{} // of capacity 1: the loop must set its timer again
	batches  batchSwitch
	noLeader atomic.Bool // the latest response of a node to a heartbeat was no_leader

	mu         sync.Mutex // guards the fields below, and the parking of each keeper
	waiting    minheap.Heap[*keeper]
	running    bool
	clockCheck time.Duration // the shortest pace.clockCheck since the loop began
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
// are too few. These have about its TTL and use its node, so a batch changes no lease's timeouts, and each
// node gets the heartbeats that it would get one by one. They leave early by at most pace.longestWait,
// which is less than the burst of a node's rate limit.
func (r *renewer) takeBatch(now time.Time) (group []*keeper) {
	first := heap.Pop(&r.waiting).(*keeper)
	if group = append(group, first); !first.mayBatch() || r.batches.isPaused() {
		return group
	}

	var others []*keeper
	node, _ := first.Endpoints.Current()
	for end := now.Add(first.pace.longestWait()); len(r.waiting) > 0 && len(group) < maxBatch && !r.waiting[0].parking.due.After(end); {
		k := heap.Pop(&r.waiting).(*keeper)
		if n, _ := k.Endpoints.Current(); n == node && k.mayBatch() && (k.pace.ttl-first.pace.ttl).Abs() <= first.pace.ttl/4 {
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
	if k := group[0]; k.needsHealthCheck() { // it shares no batch
		go k.checkHealth()
		return
	}

	s := new(leaseRenewal)
	routine := group[0].isRoutine() && !group[0].hasSlept()
	slices.SortFunc(group, func(a, b *keeper) int { return cmp.Compare(a.pace.ttl, b.pace.ttl) })
	for _, k := range group {
		h := k.lease.currentHold()
		s.beats = append(s.beats, &beat{BeatResult: BeatResult{ID: h.id, Epoch: h.epoch, Seq: k.seq + 1}, ttl: h.ttl, keeper: k})
		k.parking.sending, k.checked, k.sendSingly = s, false, false
		routine = routine && k.next.routine && k.lease.currentStatus().State == Connected
	}

	s.client, s.owner, s.pace, s.single = r.client, s, s.beats[0].keeper.pace, len(s.beats) == 1
	if routine {
		s.background = s.pace.longestWait()
	}
	r.client.wg.Go(s.run) // safe without spawn, because Close still waits for the loop
}

// leaseRenewal is the next heartbeat of one keeper or of many.
type leaseRenewal struct {
	renewal

	beats []*beat                // the shortest TTL first; its timing applies to all
	token *transport.BearerToken // at the beginning of the last try

	// These fields concern a batch: see fallBack.
	refused      bool        // the remaining tries are left to single heartbeats
	singleWorked bool        // a single heartbeat has succeeded since the last try
	noLeader     atomic.Bool // a node has responded that it has no leader
	beganPause   atomic.Bool // batches are paused because this one seemed to be dropped
}

// run renews the leases, and parks their keepers again.
func (s *leaseRenewal) run() {
	// A single heartbeat has the context and the statistics of its lease.
	first := s.beats[0].keeper
	ctx := first.lease.ctx
	var tries []func(*beat)
	if s.Retrier = first.Retrier; !s.single {
		s.Retrier, ctx = s.client.transport.NewRetrier(first.Endpoints), s.client.base
		s.OnTry = func(rtt time.Duration, err error) {
			tries = append(tries, func(b *beat) {
				// If a node refuses at once and a later try succeeds, only the first lease counts a failure.
				// Single heartbeats have the same result, because the other leases then avoid that node.
				if err == nil || b.Err != nil || b.keeper == first || errors.Is(err, context.DeadlineExceeded) {
					b.keeper.recordRoundTrip(rtt, err)
				}
			})
		}
	}

	began := time.Now().Add(s.background) // see pace.routineInterval
	_ = s.send(ctx, s.beats)              // each result has the error

	var keepers []*keeper
	var retry heartbeatTime // of the first lease that has failed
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
		case b.Code != "" || b.Err != nil && s.refused: // a single heartbeat follows, at the lease's own time
			k.sendSingly = true
		default:
			for _, record := range tries {
				record(b)
			}
			k.Endpoints.Position.Store(s.Endpoints.Position.Load()) // all leases fail over together
			k.next = k.nextAfter(ctx, b.Err, time.Since(began))
			if k.next.retry { // with a jitter of their own, they would be too far apart for a batch
				retry = cmp.Or(retry, k.next)
				k.next = retry
			}
		}
	}
	s.client.renewer.park(keepers...)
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

func (s *leaseRenewal) prepare(k *transport.Call, first *beat) {
	s.token, k.Patience = s.client.transport.Credentials.Last(), first.keeper.patience(k.Direct)
	k.Hurry = first.keeper.hurriedPatience(k.Patience)
	if s.singleWorked { // this try decides about a pause
		k.Hurry = max(k.Hurry, s.pace.tryTimeout()/2)
	}
	if !s.single {
		k.RTTMS = first.keeper.lease.currentHold().rttMS
	}
}

// receive starts T again for the leases that were renewed. A response that comes after the last try
// also makes a lease Connected, or has the next heartbeat find out whether its epoch has ended.
func (s *leaseRenewal) receive(results []beat, reply transport.Reply, err error) {
	if code := transport.CodeOf(err); err == nil || code != "" {
		s.client.renewer.noLeader.Store(code == wire.CodeNoLeader)
	}

	if !s.single {
		s.noteBatchResult(err)
	}

	for i := range results {
		b, k := &results[i], results[i].keeper
		renewed := err == nil && b.Acknowledged()
		if renewed {
			k.trips.add(reply.RTT)
			k.lease.applyRenewal(b, reply)
		}
		// The transport has counted one try. Counting the others lets the client's statistics recover as fast as without batches.
		if renewed && i > 0 {
			s.client.meter.AddTry(reply.RTT, false)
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
	k, b := s.beats[0].keeper, s.beats[0]
	if s.single {
		if gone := lostBy(err, b.ID, b.Epoch); gone != nil {
			return 0, gone
		}
		if b.skipSeq(err) {
			s.operation = new(transport.Operation)
		}
	} else {
		s.fallBack(n, err)
	}

	if s.refused {
		return 0, err
	}
	if s.singleWorked {
		return 0, nil
	}

	s.noteRefusal(err)
	if n >= heartbeatTries {
		return 0, err
	}
	if s.background > 0 && k.leavesOnClose && errors.Is(err, transport.ErrLinkBroken) {
		return 0, nil // because cancelLeave waits for the end of this heartbeat
	}
	pause := k.hurriedPause(s.pace.pauseBefore(n)) - took
	return max(pause, k.hurriedPause(k.pauseAskedBy(err))), nil
}

// noteRefusal logs a failure that needs somebody to act, and lets the leases report a denial later.
func (s *leaseRenewal) noteRefusal(err error) {
	s.client.transport.ReportRefusal("heartbeat", err)
	if !IsDenied(err) {
		return
	}

	denial := &transport.TokenDenial{Token: s.token, Err: err}
	for _, b := range s.beats {
		b.keeper.lease.denial.Store(denial)
	}
}

// skipSeq chooses a new seq after the cluster has refused that of a single heartbeat, and returns whether
// it did. The cluster's seq is the same or higher if another process has this epoch, or if
// this machine was restored to an earlier state. It is much lower if the cluster was
// restored to an earlier state. In each case the next seq follows the cluster's.
func (b *beat) skipSeq(err error) bool {
	switch p, _ := errors.AsType[*wire.Problem](err); {
	case p != nil && p.CurrentSeq != nil:
		b.Seq = *p.CurrentSeq
	case !errors.Is(err, wire.CodeStaleSequence) && !errors.Is(err, errSeqUsed):
		return false
	}
	b.Seq++
	return true
}

// Before orders the keepers in the renewer's heap by the time of their next heartbeat.
func (k *keeper) Before(other *keeper) bool { return k.parking.due.Before(other.parking.due) }

// SetIndex implements minheap.Element.
func (k *keeper) SetIndex(i int) { k.parking.index = i }
