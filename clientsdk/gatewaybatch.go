package clientsdk

import (
	"context"
	"encoding/binary"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/callback"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const beatSize = 16 // bytes of a heartbeat: epoch and seq, big-endian

// sendBatches is a worker of the gateway. It sends batches until ctx ends.
func (g *Gateway) sendBatches(ctx context.Context) {
	a := g.client.transport.NewRetrier(g.client.transport.Endpoints)
	for {
		select {
		case <-g.wake:
		case <-ctx.Done():
			return
		}
		if !g.batchIsFull() && !backoff.Sleep(ctx, g.config.Linger) {
			return
		}
		if batch := g.takeBatch(); len(batch) > 0 {
			asked := g.deliverBatch(ctx, a, batch)
			backoff.Sleep(ctx, min(asked, pace{shortestTTL(batch)}.tryTimeout()))
		}
	}
}

// batchIsFull reports whether enough heartbeats wait to fill a batch.
func (g *Gateway) batchIsFull() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queue.Len() >= g.config.Batch
}

// batchedBeat is one heartbeat of a batch.
type batchedBeat struct {
	lease    *trackedLease
	seq      uint64
	index    int    // in the results
	increase uint64 // by how much the seq was last increased, because the cluster's is higher

	// seqUnusedAt is a time at which nobody had used seq yet; zero if none is known.
	seqUnusedAt time.Time
}

// maxRounds is how often the heartbeats of a batch are sent again with a higher seq,
// because theirs was used before. If the node reports the current seq, one more round is
// enough. Nodes of older versions do not, so the increase is doubled each time until it is
// large enough.
const maxRounds = 24

// takeBatch takes the heartbeats that have waited longest out of the queue. If others
// remain, it wakes another worker.
func (g *Gateway) takeBatch() []batchedBeat {
	g.mu.Lock()
	defer g.mu.Unlock()
	batch := make([]batchedBeat, 0, min(g.queue.Len(), g.config.Batch))
	for len(batch) < cap(batch) {
		t := g.queue.Remove(g.queue.Front()).(*trackedLease)
		t.element, t.sending = nil, true
		t.seq++
		batch = append(batch, batchedBeat{lease: t, seq: t.seq, index: len(batch)})
	}
	if g.queue.Len() > 0 {
		notify.Wake(g.wake)
	}
	return batch
}

// deliverBatch sends a batch and reports the results. It returns the pause that a node has
// asked for.
func (g *Gateway) deliverBatch(ctx context.Context, a *transport.Retrier, batch []batchedBeat) (asked time.Duration) {
	results := make([]BeatResult, len(batch))
	left := batch
	for range maxRounds {
		if left = g.sendBeats(ctx, a, left, results); len(left) == 0 {
			break
		}
	}
	g.settleBatch(batch, results)
	asked = RetryAfter(results[0].Err)
	if g.config.OnResults == nil || ctx.Err() != nil {
		return asked
	}
	g.callbackMu.Lock()
	defer g.callbackMu.Unlock()
	_ = callback.Run(g.client.log, "OnResults", func() error { g.config.OnResults(results); return nil })
	return asked
}

// sendBeats sends a batch and stores the result of each heartbeat. It returns the
// heartbeats that may have renewed nothing because another process had used their seq, each
// with a higher seq. They are sent again at once, so that the device need not call Beat again.
func (g *Gateway) sendBeats(ctx context.Context, a *transport.Retrier, batch []batchedBeat, results []BeatResult) (again []batchedBeat) {
	e := new(transport.Operation)
	answer, err := g.postBeats(ctx, a, e, batch)
	refused, pending := indexByEpoch(answer)
	for _, b := range batch {
		no, isRefused := refused[b.lease.epoch]
		results[b.index] = BeatResult{
			ID: b.lease.id, Epoch: b.lease.epoch, Seq: b.seq, Sent: e.Sent.At,
			Pending: pending[b.lease.epoch], Code: no.Code, Err: err,
		}
		switch {
		case isRefused:
			if !b.skipSeq(no) {
				continue
			}
		case answer.Duplicates == 0:
			continue
		case !b.seqUnusedAt.IsZero():
			results[b.index].Sent = b.seqUnusedAt // whoever used the seq renewed the lease after that
			continue
		default:
			// A duplicate may stem from an earlier try of this batch, or from another gateway
			// long ago. The response does not tell, nor does it name the duplicates.
			results[b.index].Err, b.seqUnusedAt = errSeqUsed, e.Sent.At
		}
		b.seq++
		again = append(again, b)
	}
	if CodeOf(err) == wire.CodeForbidden {
		return g.withoutForeignIDs(ctx, batch)
	}
	return again
}

// withoutForeignIDs returns the heartbeats to send again after a batch was forbidden. A node
// refuses the whole batch if the token is not bound to one of its ids or services, and that must not
// cost the other devices their leases. If the bindings are not the reason, it returns none.
func (g *Gateway) withoutForeignIDs(ctx context.Context, batch []batchedBeat) []batchedBeat {
	ctx, cancel := context.WithTimeout(ctx, pace{shortestTTL(batch)}.tryTimeout())
	defer cancel()
	access, err := g.client.Access(ctx)
	if err != nil || access.Token == nil {
		return nil
	}
	var services map[uint64]string
	if len(access.Token.Services) > 0 {
		services = g.servicesOf(ctx, batch)
	}
	own := slices.DeleteFunc(slices.Clone(batch), func(b batchedBeat) bool {
		service := services[b.lease.epoch]
		return !bindingCovers(access.Token.IDs, b.lease.id) || service != "" && !bindingCovers(access.Token.Services, service)
	})
	if len(own) == len(batch) {
		return nil
	}
	return own
}

// servicesOf returns the services of the live leases of a batch by epoch, as far as it can read them.
func (g *Gateway) servicesOf(ctx context.Context, batch []batchedBeat) map[uint64]string {
	const lookupSize = 1000
	services := make(map[uint64]string)
	for some := range slices.Chunk(batch, lookupSize) {
		var names wire.Lookup
		for _, b := range some {
			names.IDs = append(names.IDs, b.lease.id)
		}
		found, err := g.client.Lookup(ctx, names)
		if err != nil {
			break
		}
		for i := range found.Leases {
			services[found.Leases[i].Epoch] = found.Leases[i].Service
		}
	}
	return services
}

// bindingCovers reports whether the patterns of a token's binding allow a name. No patterns allow all.
func bindingCovers(patterns []string, name string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || isPrefix && strings.HasPrefix(name, prefix)
	})
}

// skipSeq increases the seq of a heartbeat to follow the cluster's, and returns true, if
// the heartbeat was refused because of its seq.
func (b *batchedBeat) skipSeq(no wire.RejectedBeat) bool {
	switch {
	case no.Code == wire.CodeStaleSequence && no.CurrentSeq == 0:
		b.increase = max(1, 2*b.increase)
		b.seq += b.increase
	case no.Code == wire.CodeStaleSequence, no.Code == wire.CodeInvalidRequest: // the seq was too far ahead
		b.seq = no.CurrentSeq
	default:
		return false
	}
	return true
}

// postBeats sends the heartbeats to one endpoint after another, until there is an answer or
// the client's tries are used up. An endpoint has about T/6 to answer before the next one
// is asked, where T is the shortest TTL in the batch. So a silent node costs no lease. A
// heartbeat that arrived with an earlier try is answered as a duplicate. This is why T
// counts from the first try.
func (g *Gateway) postBeats(ctx context.Context, a *transport.Retrier, e *transport.Operation, batch []batchedBeat) (*wire.HeartbeatsResult, error) {
	var (
		result = new(wire.HeartbeatsResult)
		failed transport.FailedTries
		ttl    = shortestTTL(batch)
		retry  = g.client.transport.Retry
		beats  = packBeats(batch)
	)
	for n := range retry.Tries {
		if err := a.Wait(ctx, e, max(retry.PauseBefore(n), min(failed.Wait, pace{ttl}.tryTimeout()))); err != nil {
			return result, failed.WithCause(err)
		}
		if e.Answered {
			break
		}
		k := transport.Call{
			Method: http.MethodPost, Path: wire.PathHeartbeats, Media: wire.TypeBeats, Body: beats, Repeat: true,
			Limit: min(ttl, g.client.config.RequestTimeout),
		}
		k.Patience = min(pace{ttl}.patience(a.Trips, ttl/2), k.Limit)
		answer := new(wire.HeartbeatsResult)
		r, err := a.TryOnce(ctx, ctx, e, k, answer, nil, func() { result = answer })
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return result, failed.WithCause(context.Cause(ctx))
		}
		failed.Note(r, err, retry)
		g.client.transport.ReportRefusal("gateway", err)
		if !IsRetryable(err) && !transport.IsLockedOut(err) && !transport.IsUntrusted(err) {
			break
		}
	}
	if e.Answered {
		return result, nil
	}
	return result, failed.Err
}

// shortestTTL returns the shortest TTL of the leases in a batch.
func shortestTTL(batch []batchedBeat) time.Duration {
	ttl := batch[0].lease.ttl
	for _, s := range batch[1:] {
		ttl = min(ttl, s.lease.ttl)
	}
	return ttl
}

func packBeats(batch []batchedBeat) []byte {
	b := make([]byte, 0, beatSize*len(batch))
	for _, s := range batch {
		b = binary.BigEndian.AppendUint64(b, s.lease.epoch)
		b = binary.BigEndian.AppendUint64(b, s.seq)
	}
	return b
}

// indexByEpoch returns the refused heartbeats and the numbers of waiting messages, both by
// epoch.
func indexByEpoch(answer *wire.HeartbeatsResult) (refused map[uint64]wire.RejectedBeat, pending map[uint64]int) {
	refused = make(map[uint64]wire.RejectedBeat, len(answer.Rejected))
	for _, r := range answer.Rejected {
		refused[r.Epoch] = r
	}
	pending = make(map[uint64]int, len(answer.Pending))
	for _, p := range answer.Pending {
		pending[p[0]] = int(p[1])
	}
	return refused, pending
}

// settleBatch stops tracking epochs that have ended, and queues the leases for which Beat
// was called in the meantime.
func (g *Gateway) settleBatch(batch []batchedBeat, results []BeatResult) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, b := range batch {
		t := b.lease
		t.sending = false
		t.seq = results[i].Seq
		if g.leases[t.id] != t {
			continue // it was forgotten or replaced by another epoch
		}
		switch {
		case results[i].Gone():
			g.forgetLease(t.id)
		case t.beatAgain:
			t.beatAgain = false
			g.enqueue(t)
		}
	}
}
