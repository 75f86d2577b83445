package clientsdk

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

const beatSize = 16 // bytes of a heartbeat: epoch and seq, big-endian

// batchedBeat is one heartbeat of a batch.
type batchedBeat struct {
	id       string
	epoch    uint64
	ttl      time.Duration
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

// batchSender renews many leases with one request, for a Gateway or for the client's renewer.
type batchSender struct {
	client  *Client
	retrier *transport.Retrier
	retry   transport.Retry

	// onFailure is called after a failed try, and reports whether another one may follow.
	onFailure func(error) bool

	// These apply to the first try, and may be zero.
	overSession bool          // use the WebSocket if there is one
	background  time.Duration // how long the node may delay the request
	maxPatience time.Duration // see transport.Call.Patience

	// afterForbidden returns the heartbeats to send again after a forbidden request. It may be nil.
	afterForbidden func(context.Context, []batchedBeat) []batchedBeat

	// These describe the last request.
	operation *transport.Operation
	answer    *wire.HeartbeatsResult // empty until a response arrives, which may be after renewAll
	link      *transport.Link        // that carried the response; nil for HTTP
	revision  uint64                 // of the newest response
}

// renewAll sends a batch and returns the result of each heartbeat.
func (s *batchSender) renewAll(ctx context.Context, batch []batchedBeat) []BeatResult {
	for i := range batch {
		batch[i].index = i
	}

	results := make([]BeatResult, len(batch))
	for range maxRounds {
		if batch = s.sendBeats(ctx, batch, results); len(batch) == 0 {
			break
		}
		s.background = 0
	}
	return results
}

// sendBeats sends a batch and stores the result of each heartbeat. It returns the
// heartbeats that may have renewed nothing because another process had used their seq, each
// with a higher seq. They are sent again at once.
func (s *batchSender) sendBeats(ctx context.Context, batch []batchedBeat, results []BeatResult) (again []batchedBeat) {
	err := s.postBeats(ctx, batch)
	e, answer := s.operation, s.answer
	refused, pending := indexByEpoch(answer)
	for _, b := range batch {
		no, isRefused := refused[b.epoch]
		results[b.index] = BeatResult{
			ID: b.id, Epoch: b.epoch, Seq: b.seq, Sent: e.Sent.At,
			Pending: pending[b.epoch], Code: no.Code, Err: err,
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
			// A duplicate may stem from an earlier try of this batch, or from another process
			// long ago. The response does not tell, nor does it name the duplicates.
			results[b.index].Err, b.seqUnusedAt = errSeqUsed, e.Sent.At
		}
		b.seq++
		again = append(again, b)
	}
	if CodeOf(err) == wire.CodeForbidden && s.afterForbidden != nil {
		return s.afterForbidden(ctx, batch)
	}
	return again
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
// the tries are used up. An endpoint has about T/6 to answer before the next one
// is asked, where T is the shortest TTL in the batch. So a silent node costs no lease. A
// heartbeat that arrived with an earlier try is answered as a duplicate. This is why T
// counts from the first try.
func (s *batchSender) postBeats(ctx context.Context, batch []batchedBeat) error {
	s.operation, s.answer = new(transport.Operation), new(wire.HeartbeatsResult)
	var (
		failed transport.FailedTries
		pace   = pace{shortestTTL(batch)}
		e      = s.operation
		began  = time.Now()
	)
	for n := range s.retry.Tries {
		pause := max(s.retry.PauseBefore(n)-time.Since(began), min(failed.Wait, pace.tryTimeout()))
		if err := s.retrier.Wait(ctx, e, pause); err != nil {
			return failed.WithCause(err)
		}
		if e.Answered {
			return nil
		}

		k, answer := s.newCall(batch, pace, n == 0), new(wire.HeartbeatsResult)
		k.Check = func() bool { return answer.Accepted+answer.Duplicates+len(answer.Rejected) == len(batch) }
		began = time.Now().Add(k.Background)
		r, err := s.retrier.TryOnce(ctx, ctx, e, k, answer, nil, func() { s.answer, s.revision = answer, answer.Revision })
		if err == nil {
			s.link = r.Link
			return nil
		}
		if ctx.Err() != nil {
			return failed.WithCause(context.Cause(ctx))
		}

		failed.Note(r, err, s.client.transport.Retry)
		if !s.onFailure(err) {
			break
		}
	}
	return failed.Err
}

// newCall returns one try of a batch.
func (s *batchSender) newCall(batch []batchedBeat, pace pace, first bool) transport.Call {
	k := transport.Call{
		Method: http.MethodPost, Path: wire.PathHeartbeats, Media: wire.TypeBeats, Body: packBeats(batch), Repeat: true,
		Limit: min(pace.ttl, s.client.config.RequestTimeout),
	}
	k.Patience = min(pace.patience(s.retrier.Trips, pace.ttl/2), k.Limit)
	if !first {
		return k
	}

	k.Patience = min(k.Patience, cmp.Or(s.maxPatience, k.Patience))
	k.Background, k.Patience, k.Limit = s.background, k.Patience+s.background, k.Limit+s.background
	if s.overSession {
		beats := make([][2]uint64, len(batch))
		for i, b := range batch {
			beats[i] = [2]uint64{b.epoch, b.seq}
		}
		k.Op = wire.OpHeartbeats
		k.Fields, _ = json.Marshal(wire.Heartbeats{Beats: beats}) // never fails
	}
	return k
}

// shortestTTL returns the shortest TTL of the leases in a batch.
func shortestTTL(batch []batchedBeat) time.Duration {
	ttl := batch[0].ttl
	for _, s := range batch[1:] {
		ttl = min(ttl, s.ttl)
	}
	return ttl
}

func packBeats(batch []batchedBeat) []byte {
	b := make([]byte, 0, beatSize*len(batch))
	for _, s := range batch {
		b = binary.BigEndian.AppendUint64(b, s.epoch)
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
