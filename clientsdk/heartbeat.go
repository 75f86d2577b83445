package clientsdk

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const beatSize = 16 // bytes of a heartbeat in a batch: epoch and seq, big-endian

// maxRounds is how often the heartbeats of a batch are sent again with a higher seq,
// because theirs was used before. The node reports the current seq, so many rounds are needed
// only while another process keeps renewing the same epoch.
const maxRounds = 24

// errSeqUsed is the error of a heartbeat that the cluster calls a duplicate although no
// other try of it can have arrived. Then another process that has this epoch has used the
// seq, and nothing was renewed.
var errSeqUsed = errors.New("the seq of this heartbeat was used before")

// beat is one heartbeat, with its result. All its tries carry the same seq, so it takes effect once,
// whichever try arrives.
type beat struct {
	BeatResult

	keeper   *keeper           // nil in a Gateway
	ttl      time.Duration     // as granted
	base     bootclock.Instant // T counts from here, if the heartbeat is acknowledged
	revision uint64            // of the response

	nextSeq     uint64            // with which it must be sent again, because its seq was used before; else 0
	seqUnusedAt bootclock.Instant // a time at which nobody had used the seq yet; zero if none is known
}

// renewal sends heartbeats in one request: that of one lease, those of leases that are due together, or
// those of a Gateway. It asks one endpoint after another. Each has about T/6 to answer before the next
// one is asked, so a silent node costs no lease.
type renewal struct {
	*transport.Retrier

	client     *Client
	owner      renewalOwner
	pace       pace          // of the shortest TTL
	single     bool          // use the request for one lease, whose response says more
	background time.Duration // how long the node may delay the first try

	operation *transport.Operation // of the current seqs
	gaveUp    atomic.Bool          // send has failed, so a response that still arrives is late
}

// renewalOwner is the source of a renewal's heartbeats.
type renewalOwner interface {
	// prepare sets the patience of a try, and whatever else the owner knows. first is its first heartbeat.
	prepare(k *transport.Call, first *beat)
	// receive gets the results of a try as soon as it ends, on its goroutine and even after send.
	receive(results []beat, r transport.Reply, err error)
	// afterFailure returns the pause after the nth failed try, or the error that ends the renewal.
	afterFailure(n int, r transport.Reply, err error, took time.Duration) (time.Duration, error)
}

// send stores the result of each heartbeat in it. Those that may have renewed nothing because another
// process had used their seq are sent again at once, with a higher one. A keeper repeats a refused
// heartbeat itself, so that the others of its batch need not wait.
func (r *renewal) send(ctx context.Context, beats []*beat) error {
	for round := 1; ; round++ {
		if err := r.post(ctx, beats); err != nil {
			for _, b := range beats {
				b.Sent, b.Code, b.Pending, b.Err = r.operation.Sent.At, "", 0, err
			}
			r.gaveUp.Store(true)
			return err
		}

		beats = slices.DeleteFunc(slices.Clone(beats), func(b *beat) bool { return b.nextSeq == 0 || b.keeper != nil && b.Code != "" })
		if len(beats) == 0 || round == maxRounds {
			return nil
		}
		for _, b := range beats {
			b.Seq, b.nextSeq = b.nextSeq, 0
		}
	}
}

// post makes tries until there is a response or the owner gives up.
func (r *renewal) post(ctx context.Context, beats []*beat) error {
	r.operation = new(transport.Operation)
	defer func() { r.background = 0 }()

	for n := 1; ; n++ {
		// A lease that has ended meanwhile must not be renewed by a further try.
		beats = slices.DeleteFunc(slices.Clone(beats), func(b *beat) bool { return b.keeper != nil && b.keeper.lease.ctx.Err() != nil })
		if len(beats) == 0 {
			return context.Canceled
		}

		began := time.Now().Add(r.background) // see pace.routineInterval
		reply, err := r.try(ctx, beats)
		if err == nil || ctx.Err() != nil {
			return err
		}
		pause, err := r.owner.afterFailure(n, reply, err, time.Since(began))
		if err != nil {
			return err
		}

		r.background = 0
		if err := r.Wait(ctx, r.operation, pause); err != nil || r.operation.Answered {
			return err
		}
	}
}

// try makes one try. That may outlive the renewal, so it has its own copy of the heartbeats.
func (r *renewal) try(ctx context.Context, beats []*beat) (transport.Reply, error) {
	e, results := r.operation, make([]beat, len(beats))
	for i, b := range beats {
		results[i] = *b
	}

	newCall := r.batchCall
	if r.single {
		newCall = r.singleCall
	}
	k, out, read := newCall(e, results)
	k.Direct = e.Place.Load() != nil // only the first try uses the session
	k.Limit = min(r.pace.ttl, r.client.config.RequestTimeout)
	r.owner.prepare(&k, beats[0])
	k.Background, k.Patience, k.Limit = r.background, k.Patience+r.background, k.Limit+r.background
	if k.Hurry > 0 {
		k.Hurry += r.background
	}

	accept := func(reply transport.Reply, err error) error {
		if err == nil {
			err = read(reply)
		}
		r.owner.receive(results, reply, err)
		return err
	}
	return r.TryOnce(ctx, ctx, e, k, out, accept, func() {
		for i := 0; i < len(beats) && r.operation == e; i++ { // else the seqs have changed since
			*beats[i] = results[i]
		}
	})
}

// singleCall returns the request for one heartbeat, the value for its response, and a function that
// reads the result from that.
//
// If the response calls the heartbeat a duplicate, an earlier try has renewed the lease, and T counts from
// the first try. If no other try can have arrived, another process has used the seq, and nothing was
// renewed. That may also be the case after a try that got lost, so a duplicate never counts for longer
// than the time that the cluster reports as left.
func (r *renewal) singleCall(e *transport.Operation, beats []beat) (transport.Call, any, func(transport.Reply) error) {
	b, k, renewed := &beats[0], heartbeatCall(beats[0].ID), new(wire.Renewed)
	body := wire.Heartbeat{Epoch: b.Epoch, Seq: b.Seq}
	if ms := b.keeper.lease.currentHold().rttMS; ms > 0 {
		body.RTTMS = &ms
	}
	k.Body, _ = json.Marshal(body) // never fails
	k.Check = func() bool { return renewed.Epoch == b.Epoch && renewed.TTLMS > 0 }

	return k, renewed, func(reply transport.Reply) error {
		b.base, b.ttl = reply.Sent, time.Duration(renewed.TTLMS)*time.Millisecond
		b.revision, b.Pending = renewed.Revision, renewed.Pending
		if !renewed.Duplicate {
			return nil
		}
		if e.Unsettled.Load() < 2 {
			return errSeqUsed
		}
		if b.base = reply.Sent.Add(time.Duration(renewed.ExpiresInMS)*time.Millisecond - b.ttl); e.Sent.At.Before(b.base.At) {
			b.base = e.Sent
		}
		return nil
	}
}

// batchCall is singleCall for a batch.
func (r *renewal) batchCall(e *transport.Operation, beats []beat) (transport.Call, any, func(transport.Reply) error) {
	k := transport.Call{Method: http.MethodPost, Path: wire.PathHeartbeats, Media: wire.TypeBeats, Repeat: true, Priority: transport.ForRenewal}
	k.Body = make([]byte, 0, beatSize*len(beats))
	for i := range beats {
		k.Body = binary.BigEndian.AppendUint64(k.Body, beats[i].Epoch)
		k.Body = binary.BigEndian.AppendUint64(k.Body, beats[i].Seq)
	}

	answer := new(wire.HeartbeatsResult)
	if beats[0].keeper != nil { // a lease must not count as valid because a proxy has sent an empty object
		k.Check = func() bool { return answer.Accepted+answer.Duplicates+len(answer.Rejected) == len(beats) }
		k.Priority = transport.ForBackground // so a lock's renewal never waits behind it
	}
	if beats[0].keeper != nil && r.client.session != nil {
		pairs := make([][2]uint64, len(beats))
		for i := range beats {
			pairs[i] = [2]uint64{beats[i].Epoch, beats[i].Seq}
		}
		k.Op = wire.OpHeartbeats
		k.Fields, _ = json.Marshal(wire.Heartbeats{Beats: pairs}) // never fails
	}

	return k, answer, func(reply transport.Reply) error {
		readBatch(beats, answer, e.Sent, reply.Sent)
		return nil
	}
}

// readBatch stores the results of a batch. first is when its first try was sent, and sent when the one with
// this answer was.
func readBatch(beats []beat, answer *wire.HeartbeatsResult, first, sent bootclock.Instant) {
	refused := make(map[uint64]wire.RejectedBeat, len(answer.Rejected))
	for _, r := range answer.Rejected {
		refused[r.Epoch] = r
	}
	pending := make(map[uint64]int, len(answer.Pending))
	for _, p := range answer.Pending {
		pending[p[0]] = int(p[1])
	}

	for i := range beats {
		b := &beats[i]
		no, isRefused := refused[b.Epoch]
		b.Sent, b.Code, b.Pending, b.Err = first.At, no.Code, pending[b.Epoch], nil
		b.base, b.revision = sent, answer.Revision

		switch {
		case no.Code == wire.CodeStaleSequence, no.Code == wire.CodeInvalidRequest: // the seq was too far ahead
			b.nextSeq = no.CurrentSeq + 1
		case isRefused || answer.Duplicates == 0:
		case !b.seqUnusedAt.At.IsZero():
			b.Sent, b.base = b.seqUnusedAt.At, b.seqUnusedAt // whoever used the seq renewed the lease after that
		default:
			// A duplicate may stem from an earlier try of this batch, or from another process
			// long ago. The response does not tell, nor does it name the duplicates.
			b.Err, b.seqUnusedAt, b.nextSeq = errSeqUsed, first, b.Seq+1
		}
	}
}

// roundTrips has the last two round trips of a lease or a Gateway; 0 if there was none.
type roundTrips struct{ newest, previous atomic.Int64 }

func (t *roundTrips) add(rtt time.Duration) { t.previous.Store(t.newest.Swap(int64(rtt))) }

// allowance returns one and a half times the shorter round trip, so that a single slow response changes nothing.
func (t *roundTrips) allowance() time.Duration {
	usual := time.Duration(min(t.newest.Load(), t.previous.Load()))
	return usual + usual/2
}

// The timing of a lease with TTL T. If no endpoint answers, a heartbeat makes its three
// tries within T/2. So a lease survives one or two dead nodes as long as a third one answers.
// Behind a proxy every try may meet the same dead node, so more follow: see pace.shorten.
const (
	heartbeatTries  = 3
	maxFailurePause = 10 * time.Second // longest pause between failed heartbeats, however long T is
	maxPause        = time.Second      // longest pause before the second try of a heartbeat
	maxClockCheck   = time.Second      // longest time between two readings of the clock
	minRegisterTry  = 500 * time.Millisecond
)

// pace computes the timing of a lease from its TTL.
type pace struct{ ttl time.Duration }

// routineInterval returns the time between heartbeats that the node may delay. The wait takes the place of
// the upper jitter. Timeouts and retries count from the end of the longest wait, so the lease survives
// the same outages.
func (p pace) routineInterval() time.Duration { return p.ttl/3 - rand.N(p.ttl/30+1) }

// longestWait returns how long a node may delay a routine heartbeat.
func (p pace) longestWait() time.Duration { return min(p.ttl/30, transport.MaxBackgroundWait) }

// clockCheck returns how often the renewer reads the clock.
// It has to, because timers do not count the time in which the machine sleeps.
func (p pace) clockCheck() time.Duration { return min(p.ttl/24, maxClockCheck) }

// tryTimeout returns how long an endpoint has to answer a heartbeat before the next
// endpoint is asked, if round trips are short.
func (p pace) tryTimeout() time.Duration { return p.ttl / 6 }

// patience is tryTimeout for a connection whose last two round trips took trips, with the
// time left until the lease runs out. On a slow connection it is their allowance, but at
// most half of left.
func (p pace) patience(trips *roundTrips, left time.Duration) time.Duration {
	return max(p.tryTimeout(), min(trips.allowance(), left/2))
}

// shorten cuts a pause or a timeout to a third of the time that is left, so that tries come faster as
// that runs out. With T = 10 s, an endpoint gets 1.1 s when 3.3 s are left, then 0.74 s, and so on down to 0.1 s.
// When no time is left, there is no hurry any more.
func (p pace) shorten(d, left time.Duration) time.Duration {
	if left <= 0 {
		return d
	}
	return min(d, max(left/3, p.ttl/100))
}

// pauseBefore returns the shortest time from the beginning of one try of a heartbeat to the
// beginning of try n. Half of it is random. So an endpoint that refuses at once is not
// followed by the next one at once. After an endpoint that was silent for T/6, no time is
// left to wait.
func (p pace) pauseBefore(n int) time.Duration {
	return transport.Retry{Base: min(p.ttl/24, maxPause), Max: p.ttl / 6}.PauseBefore(n)
}

// pauseAfterFailure returns how long a lease waits after all tries of a heartbeat have
// failed, or after its health check has failed. taken is the time that this took, and is
// subtracted. The pause is shorter while the lease is valid, because it can still be saved.
func (p pace) pauseAfterFailure(valid bool, taken time.Duration) time.Duration {
	part := p.ttl / 3
	if valid {
		part = p.ttl / 4
	}
	return max(backoff.Jitter(min(part, maxFailurePause), 10)-taken, p.pauseBefore(1))
}

// shortestRetryInterval returns the least time that pauseAfterFailure leaves between the beginnings of two heartbeats.
func (p pace) shortestRetryInterval() time.Duration { return min(p.ttl/4, maxFailurePause) * 9 / 10 }

// registerTry returns how long an endpoint has to answer a registration before the next
// endpoint is asked.
func (p pace) registerTry() time.Duration { return max(p.ttl/3, minRegisterTry) }

// registerPause returns how long to wait before try n of a registration.
func (p pace) registerPause(n int) time.Duration {
	return transport.Retry{Base: 100 * time.Millisecond, Max: max(min(p.ttl/3, 5*time.Second), 200*time.Millisecond)}.PauseBefore(n)
}

// standByPause returns how long to wait before asking for an id again that others have
// taken n times in a row: T, 2T, 4T and so on up to 16T, and up to a quarter more.
func (p pace) standByPause(n int) time.Duration {
	d := backoff.Exponential{First: p.ttl, Max: 16 * p.ttl}.Delay(max(n, 1))
	return d + backoff.HalfJitter(d/4)
}

// healthTimeout returns how long one call of Health may take.
func (p pace) healthTimeout(wanted time.Duration) time.Duration {
	if wanted > 0 {
		return min(wanted, p.ttl/6)
	}
	return p.ttl / 6
}
