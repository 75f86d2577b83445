package clientsdk

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// maxBatchPause is the longest time for which a client renews singly after a refused batch.
const maxBatchPause = time.Hour

// batchSupport is what a client knows about whether its batches get through. An older node, a proxy
// or a limit may refuse batches and still accept single heartbeats.
type batchSupport struct {
	proven      bool // a batch has succeeded since the last refusal
	refusals    int  // in a row
	pausedUntil time.Time
}

// isRefusal reports whether single heartbeats may succeed where a batch has failed with err. Once
// batches are proven, a node that is away or has no leader is no reason for a flood of single ones.
func (s *batchSupport) isRefusal(err error) bool {
	code := CodeOf(err)
	isOutage := IsRetryable(err) && (code == "" || code == wire.CodeNoLeader)
	return !s.proven || !isOutage
}

// pause stops batches for the TTL, and for twice as long after each further refusal. So refusals do
// not fill the logs and the audit of the nodes.
func (s *batchSupport) pause(ttl time.Duration) {
	if now := time.Now(); !now.Before(s.pausedUntil) { // else a batch of the same round was refused
		s.refusals++
		s.pausedUntil = now.Add(backoff.Exponential{First: min(ttl, maxBatchPause), Max: maxBatchPause}.Delay(s.refusals))
	}
	s.proven = false
}

// leaseBatch is the next heartbeat of many keepers. It may use a keeper only after claim, because
// wake can resume the keeper at any time.
type leaseBatch struct {
	batchSender

	renewer *renewer
	keepers []*keeper
	beats   []batchedBeat // one for each keeper
	tries   []batchTry    // for the Quality of each lease
}

type batchTry struct {
	rtt time.Duration
	err error
}

// startBatch sends the heartbeats of keepers that have left the heap. A keeper with a health check
// makes that first, and joins a later batch. The caller holds mu.
func (r *renewer) startBatch(crowd []*keeper) {
	b := &leaseBatch{renewer: r}
	routine := true
	for _, k := range crowd {
		if k.gate.check != nil && k.health != checked {
			k.health, k.next = checkForBatch, heartbeatTime{from: r.client.clock.Now(), routine: k.isRoutine()}
			go k.keepLease()
			continue
		}

		k.seq++
		k.parking.batch, k.health = b, unchecked
		k.batched.Store(true)
		h := k.lease.currentHold()
		b.keepers = append(b.keepers, k)
		b.beats = append(b.beats, batchedBeat{id: h.id, epoch: h.epoch, seq: k.seq, ttl: k.pace.ttl})
		routine = routine && k.next.routine
	}
	if len(b.keepers) == 0 {
		return
	}

	first, pace := b.keepers[0], pace{shortestTTL(b.beats)}
	b.batchSender = batchSender{
		client: r.client, retrier: r.client.transport.NewRetrier(r.endpoints), retry: pace.retry(),
		overSession: r.client.session != nil, maxPatience: first.patience(false),
		onFailure: func(err error) bool { return !r.isRefusal(err) },
	}
	b.retrier.Trips = first.Trips
	b.retrier.OnTry = func(rtt time.Duration, err error) { b.tries = append(b.tries, batchTry{rtt, err}) }
	if routine && first.isRoutine() && !first.hasSlept() {
		b.background = pace.longestWait()
	}

	r.client.spawn(b.send) // if the client is closed, the end of its context wakes the keepers
}

func (r *renewer) isRefusal(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.batches.isRefusal(err)
}

// noteResult notes how a batch has ended, and reports whether it was refused.
func (r *renewer) noteResult(err error, ttl time.Duration) (refused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.batches.proven, r.batches.refusals = true, 0
	} else if refused = r.batches.isRefusal(err); refused {
		r.batches.pause(ttl)
	}
	return refused
}

// claim makes the caller the owner of a keeper, unless wake has taken it out of the batch.
func (b *leaseBatch) claim(k *keeper) bool {
	b.renewer.mu.Lock()
	defer b.renewer.mu.Unlock()
	if k.parking.batch != b {
		return false
	}
	k.parking.batch = nil
	return true
}

// send renews the leases, and parks their keepers again. A keeper whose heartbeat was refused sends
// one of its own at once, and the response to that says why.
func (b *leaseBatch) send() {
	c, ttl := b.client, shortestTTL(b.beats)
	start := c.clock.Now()
	began := start.At.Add(b.background) // see pace.routineInterval
	results := b.renewAll(c.base, b.beats)
	if c.base.Err() != nil {
		return
	}

	var failure error
	if i := slices.IndexFunc(results, func(r BeatResult) bool { return r.Err != nil }); i >= 0 {
		failure = results[i].Err
	}
	refused := b.renewer.noteResult(failure, ttl)
	if refused {
		c.log.Debug("a batch of heartbeats was refused, so the client renews its leases one by one", "error", failure)
	}

	settled := make([]*keeper, 0, len(b.keepers))
	for i, k := range b.keepers {
		result := &results[i]
		if result.Acknowledged() {
			b.acknowledge(k.lease, result, start)
		}
		if !b.claim(k) {
			continue
		}

		k.seq = result.Seq
		if result.Code != "" || result.Err != nil && refused {
			k.hurry()
			go k.keepLease()
			continue
		}

		for _, try := range b.tries {
			k.recordRoundTrip(try.rtt, try.err)
		}
		k.Trips, k.rtt = b.retrier.Trips, b.retrier.Trips[0]
		k.next = k.nextAfter(c.base, result.Err, time.Since(began))
		settled = append(settled, k)
	}
	b.renewer.parkAll(settled)

	if failure != nil && !refused {
		b.awaitLateResponse(results, start, ttl)
	}
}

// acknowledge starts T again for a lease that the batch has renewed. start is a time before the batch.
func (b *leaseBatch) acknowledge(l *Lease, r *BeatResult, start bootclock.Instant) {
	if b.link != nil && l.Epoch() == r.Epoch {
		l.pushedBy.Store(b.link)
	}
	l.setDenial(transport.TokenDenial{})

	renewed := wire.Renewed{Epoch: r.Epoch, TTLMS: l.TTL().Milliseconds(), Revision: b.revision, Pending: r.Pending}
	l.applyRenewal(&renewed, start.Add(r.Sent.Sub(start.At)))
}

// awaitLateResponse keeps the leases valid on a link that is slower than all tries of a batch together.
func (b *leaseBatch) awaitLateResponse(results []BeatResult, start bootclock.Instant, ttl time.Duration) {
	if b.retrier.Wait(b.client.base, b.operation, ttl) != nil || !b.operation.Answered || b.answer.Duplicates > 0 {
		return
	}

	refused, pending := indexByEpoch(b.answer)
	for i, k := range b.keepers {
		r := &results[i]
		if _, isRefused := refused[r.Epoch]; r.Err != nil && !isRefused {
			r.Pending = pending[r.Epoch]
			b.acknowledge(k.lease, r, start)
		}
	}
}
