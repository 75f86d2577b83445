package clientsdk

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// This file decides when a client falls back from batches to single heartbeats. That costs a client
// with many leases far more CPU time, so it needs evidence that single heartbeats do better.

// maxBatchPause is the longest time for which a client renews singly after a failed batch.
const maxBatchPause = time.Hour

// batchSwitch says whether a client sends batches. It is safe for concurrent use.
type batchSwitch struct {
	mu          sync.Mutex
	worked      bool          // a batch has succeeded since the last pause began
	lastPause   time.Duration // its length
	pausedUntil time.Time
}

func (b *batchSwitch) isPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.pausedUntil)
}

func (b *batchSwitch) hasWorked() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.worked
}

func (b *batchSwitch) noteSuccess() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.worked = true
}

// pause begins a pause of at least d, and returns its length, or 0 if one is in progress. A pause lasts twice as long
// as the one before, unless that is long over. So batches that keep failing do not fill the logs and audit of the nodes.
func (b *batchSwitch) pause(d time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.worked = false

	since := time.Since(b.pausedUntil)
	if since < 0 {
		return 0
	}
	if since < maxBatchPause {
		d = max(d, 2*b.lastPause)
	}

	b.lastPause = min(d, maxBatchPause)
	b.pausedUntil = time.Now().Add(b.lastPause)
	return b.lastPause
}

// cancelPause ends a pause that was a mistake, so the next one does not last longer either.
func (b *batchSwitch) cancelPause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pausedUntil = time.Time{}
}

// pauseBatches has the client's leases renewed one by one for at least d. It reports whether that begins a pause.
func (s *leaseRenewal) pauseBatches(d time.Duration, why any) bool {
	length := s.client.renewer.batches.pause(d)
	if length > 0 {
		s.client.log.Debug("the client renews its leases one by one for a while", "for", length, "cause", why)
	}
	return length > 0
}

// noteBatchResult gets the result of each try of a batch, also a late one.
func (s *leaseRenewal) noteBatchResult(err error) {
	if errors.Is(err, wire.CodeNoLeader) {
		s.noLeader.Store(true)
	}
	if err != nil {
		return
	}

	batches := &s.client.renewer.batches
	if s.beganPause.Swap(false) { // the batch was only slow
		batches.cancelPause()
	}
	batches.noteSuccess()
}

// fallBack handles the nth failed try of a batch. Unless a node has refused the batch as such, the failure
// may be an outage. So one lease tries a single heartbeat, and batches are paused only if that succeeds
// and the batch then fails again.
func (s *leaseRenewal) fallBack(n int, err error) {
	batches := &s.client.renewer.batches
	failsAgain := s.singleWorked && n > 1 // with n = 1 the batch has succeeded since, and has new seqs
	s.singleWorked = false

	switch {
	case isRefusedByNode(err):
		s.refused = true
		s.pauseBatches(maxBatchPause, err)
	case batches.isPaused(): // another batch has found that out
		s.refused = true
	case s.noLeader.Load():
	case failsAgain:
		s.refused = true
		s.beganPause.Store(s.pauseBatches(s.pace.ttl, err))
	case transport.IsDefinite(err) && !isUnauthenticated(err):
		// A proxy may lack the route of batches, or all routes while the cluster is down.
		if s.trySingle() {
			s.refused = true
			s.pauseBatches(maxBatchPause, err)
		}
	case n == s.triesBeforeSingle():
		s.singleWorked = s.trySingle()
	}
}

// triesBeforeSingle returns after how many failed tries a batch is suspected. If batches have worked,
// a failed node is the likelier cause, so the other nodes come first.
func (s *leaseRenewal) triesBeforeSingle() int {
	if s.client.renewer.batches.hasWorked() {
		return heartbeatTries
	}
	return 1
}

// trySingle sends the heartbeat of one lease by itself, to the endpoint that gets the batch next. It
// reports whether the cluster has handled it. The lease stays in the batch, and only the batch's result counts for it.
func (s *leaseRenewal) trySingle() bool {
	i := slices.IndexFunc(s.beats, func(b *beat) bool { return b.keeper.lease.ctx.Err() == nil })
	if i < 0 {
		return false
	}
	k := s.beats[i].keeper

	operation := new(transport.Operation)
	call, out, _ := s.singleCall(operation, []beat{*s.beats[i]})
	call.Direct = true // like the further tries of the batch
	roundTrip := time.Duration(k.trips.newest.Load())
	call.Patience = max(k.patience(true), 2*roundTrip) // a late response is of no use here
	call.Hurry = max(k.beforeEnd(call.Patience), 2*roundTrip)

	accept := func(_ transport.Reply, err error) error { return err }
	retrier := s.client.transport.NewRetrier(s.Endpoints)
	_, err := retrier.TryOnce(k.lease.ctx, k.lease.ctx, operation, call, out, accept, func() {})
	return !transport.IsFailure(err)
}

// isRefusedByNode reports whether a node has refused the batch as such, or because of a rate limit.
func isRefusedByNode(err error) bool {
	code := transport.CodeOf(err)
	if code == "" || isUnauthenticated(err) {
		return false
	}
	return code == wire.CodeRateLimited || transport.IsDefinite(err)
}

// isUnauthenticated reports whether a node or a proxy has refused the token, as it would for any request.
func isUnauthenticated(err error) bool {
	if e, ok := errors.AsType[*transport.StatusError](err); ok {
		return e.Status == http.StatusUnauthorized
	}
	return errors.Is(err, wire.CodeUnauthenticated)
}
