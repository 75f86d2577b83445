package loadgen

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// pool is a set of workers that share some leases of a cohort.
type pool struct {
	tallies
	workers []*worker
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

// newPool divides leases among at most n workers. Nobody else may use the leases until
// the workers have finished.
func (c *cohort) newPool(ctx context.Context, leases []lease, n int) *pool {
	p := new(pool)
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	n = min(n, len(leases))
	for i := range n {
		first, end := i*len(leases)/n, (i+1)*len(leases)/n
		p.workers = append(p.workers, &worker{
			client: client{newConn(p.ctx, c.Target, i), p.add()}, cohort: c, number: i, leases: leases[first:end:end],
		})
	}
	return p
}

// each runs a job on all workers at the same time, and returns when all have finished.
func (p *pool) each(job func(*worker)) {
	inParallel(p.workers, func(_ int, w *worker) { job(w) })
}

// run is like each, but the first error stops all workers. It returns that error, or the
// cause of an interrupt.
func (p *pool) run(job func(*worker) error) error {
	p.each(func(w *worker) {
		if err := job(w); err != nil {
			p.cancel(err)
		}
	})
	return context.Cause(p.ctx)
}

// start runs a job on all workers in the background, and then closes the pool.
func (p *pool) start(g *group, job func(*worker)) {
	g.Go(func() {
		defer p.close()
		p.each(job)
	})
}

// startOpenLoop is start for a job that calls step at a rate, which all workers share. It
// returns their tallies.
func (p *pool) startOpenLoop(g *group, rate float64, step func(w *worker, due time.Time)) tallies {
	s := driver.Schedule{Start: time.Now(), Rate: rate, Connections: len(p.workers)}
	p.start(g, func(w *worker) {
		w.renewLeases(w.pace(s), func(due time.Time) { step(w, due) })
	})
	return p.tallies
}

func (p *pool) close() {
	for _, w := range p.workers {
		w.close()
	}
	p.cancel(nil)
}

// worker drives one connection and owns some leases. It belongs to one goroutine at a
// time. Other goroutines read only the counters of its tally.
type worker struct {
	client
	cohort       *cohort
	number       int      // from 0
	session      *session // nil if the worker uses HTTP
	leases       []lease
	next         int       // index of the lease whose turn it is
	failingSince time.Time // time of the first failed grant since the last successful one
}

func (w *worker) pace(s driver.Schedule) *driver.Pace { return s.Pace(w.number, w.tally.Tally) }

// grantLeases registers the worker's leases. It repeats each registration until the
// lease is granted or the run is stopped. A refusal that no retry would change is
// returned as an error.
func (w *worker) grantLeases(p *driver.Pace) error {
	for i := range w.leases {
		for w.leases[i].epoch == 0 {
			from, ok := p.WaitForNext(w.ctx)
			if !ok {
				return nil
			}
			if err := w.grantLease(&w.leases[i], from); err != nil {
				return err
			}
		}
	}
	return nil
}

// grantLease tries once to register a lease. It returns an error only if a retry is
// pointless.
func (w *worker) grantLease(l *lease, from time.Time) error {
	sent := time.Now()
	_, err := w.register(l, w.cohort.body(l.number))
	switch {
	case err == nil:
		w.failingSince = time.Time{}
		w.succeed(1, from)
		return nil
	case errors.Is(err, errBadGrant):
		return err
	}
	w.countFailure(err, 1)
	if !isFinal(err) {
		w.backOff()
	}
	return w.grantError(sent, err)
}

// grantError returns an error if it is pointless to retry a registration that was sent at
// the given time: the failure is final, or nothing has been granted for the timeout of a
// request.
func (w *worker) grantError(sent time.Time, failure error) error {
	w.failingSince = cmp.Or(w.failingSince, sent)
	switch silent := time.Since(w.failingSince); {
	case isFinal(failure):
		return fmt.Errorf("register a lease: %w", failure)
	case errors.As(failure, new(*tls.CertificateVerificationError)), errors.As(failure, new(tls.RecordHeaderError)):
		return fmt.Errorf("register a lease over HTTPS: %w", failure)
	case silent >= w.target.Timeout && w.ctx.Err() == nil:
		return fmt.Errorf("register a lease: nothing granted for %v: %w", silent.Round(time.Millisecond), failure)
	}
	return nil
}

// endLeases ends the worker's leases. It gives up after six failures in a row.
func (w *worker) endLeases() {
	for i := 0; i < len(w.leases) && w.ctx.Err() == nil && w.delay < retryDelays.Delay(6); i++ {
		if w.leases[i].epoch == 0 {
			continue
		}
		sent := time.Now()
		if _, err := w.release(&w.leases[i]); err == nil {
			w.succeed(1, sent)
		} else if problemOf(err).Code == "" {
			w.fail(err, 1)
		}
	}
}

// renewLeases calls step for each request, with the time from which its latency counts,
// until the pace ends, the run is stopped, or no lease is left.
func (w *worker) renewLeases(p *driver.Pace, step func(from time.Time)) {
	for len(w.leases) > 0 {
		from, ok := p.WaitForNext(w.ctx)
		if !ok {
			return
		}
		step(from)
	}
}

// renewNext sends the heartbeat of the next lease.
func (w *worker) renewNext(from time.Time) {
	if w.next >= len(w.leases) {
		w.next = 0
	}
	l := &w.leases[w.next]
	renewals, err := w.renew(l)
	switch {
	case err == nil:
		w.next++
		w.succeed(renewals, from)
	case w.noteFailedRenewal(l, err):
		w.backOff()
	case l.epoch == 0:
		w.forget(w.next)
	}
}

// noteFailedRenewal counts a failed heartbeat, and clears the epoch of a lease that has
// ended. It returns true if the worker should back off.
func (w *worker) noteFailedRenewal(l *lease, err error) (slow bool) {
	w.countFailure(err, 1)
	switch p := problemOf(err); {
	case isLeaseEnded(p.Code):
		w.tally.lost++
		if l.noteEnd(w.cohort.ttl, time.Now()) {
			w.tally.late++
		}
		l.epoch = 0
	case p.CurrentSeq != nil:
		l.seq = *p.CurrentSeq
	default:
		return true
	}
	return false
}

// forget removes a lease that has ended. The last lease takes its place.
func (w *worker) forget(i int) {
	last := len(w.leases) - 1
	w.leases[i], w.leases[last] = w.leases[last], w.leases[i]
	w.leases[last].epoch = 0 // the cohort still holds it, until dropEnded
	w.leases = w.leases[:last]
}

// renewNextBatch sends the next batch. The last batch of a round includes some leases of
// the batch before, so that every batch is full if there are enough leases.
func (w *worker) renewNextBatch(c *codec, from time.Time) {
	size := min(w.cohort.batch, len(w.leases))
	if w.next >= len(w.leases) {
		w.next = 0
	}
	first := min(w.next, len(w.leases)-size)
	w.next = first + size
	rejected, err := w.sendBatch(c, w.leases[first:w.next], from)
	if err != nil {
		w.backOff()
	}
	for i := first + size - 1; i >= first && len(rejected) > 0; i-- {
		if isLeaseEnded(rejected[w.leases[i].epoch]) {
			w.forget(i)
		}
	}
}

// sendBatch renews leases with one request, counts the outcome, and returns the code of
// each rejected epoch. Only the response advances a seq, so a batch that failed can be
// repeated: the same seq takes effect only once.
func (w *worker) sendBatch(c *codec, batch []lease, from time.Time) (rejected map[uint64]wire.Code, err error) {
	sent := time.Now()
	w.body = c.appendBatch(w.body[:0], batch)
	response, err := w.call("POST", w.pathOf(wire.PathHeartbeats), c.mediaType, w.body)
	var result wire.HeartbeatsResult
	if err == nil && (json.Unmarshal(response, &result) != nil || result.Accepted+result.Duplicates+len(result.Rejected) != len(batch)) {
		err = &wire.Problem{Code: codeMalformed, Retryable: true} // the response must account for every heartbeat
	}
	if err != nil {
		w.countFailure(err, len(batch))
		return nil, err
	}
	w.succeed(int64(result.Accepted), from)
	rejected = make(map[uint64]wire.Code, len(result.Rejected))
	for _, b := range result.Rejected {
		w.tally.CountRejected(string(b.Code), 1)
		rejected[b.Epoch] = b.Code
		if isLeaseEnded(b.Code) {
			w.tally.lost++
		}
	}
	for i := range batch {
		l := &batch[i]
		if code, ok := rejected[l.epoch]; !ok {
			l.noteRenewal(sent, false)
		} else if isLeaseEnded(code) {
			l.noteEnd(w.cohort.ttl, time.Now())
		}
	}
	return rejected, nil
}

// renewalsPerTTL is how often a lease is renewed within its TTL, as the API advises.
const renewalsPerTTL = 3

// newKeepers returns a pool for renewing leases in batches: up to 16 workers, each with
// about a full batch or more.
func (c *cohort) newKeepers(ctx context.Context, leases []lease) *pool {
	return c.newPool(ctx, leases, min(16, (len(leases)+c.batch-1)/c.batch))
}

// keepAlive renews the worker's leases three times per TTL until the run ends.
func (w *worker) keepAlive() {
	every(w.ctx, w.cohort.ttl/renewalsPerTTL, func() { w.renewInBatches(w.leases, nil) })
}

// renewInBatches renews each lease once. It repeats a batch until it gets a response or a
// final refusal. After each response it calls renewed, unless that is nil, with the time
// at which the batch was first sent.
func (w *worker) renewInBatches(leases []lease, renewed func(batch []lease, rejected map[uint64]wire.Code, sent, responded time.Time)) {
	for batch := range slices.Chunk(leases, w.cohort.batch) {
		for sent := time.Now(); w.ctx.Err() == nil; w.backOff() {
			rejected, err := w.sendBatch(binaryCodec, batch, time.Now())
			if err == nil && renewed != nil {
				renewed(batch, rejected, sent, time.Now())
			}
			if err == nil || isFinal(err) {
				break
			}
		}
	}
}

// maxBeatRate is the highest rate of single heartbeats, per second.
const maxBeatRate = 1_000_000

// maxBeaters is the highest number of connections that send single heartbeats.
const maxBeaters = 64

// startHeartbeats sends rate single heartbeats per second for the leases, until the group
// stops. renew sends one of them.
func (c *cohort) startHeartbeats(g *group, leases []lease, rate float64, renew func(w *worker, due time.Time)) tallies {
	return c.newPool(g.ctx, leases, min(maxBeaters, int(rate/10)+1)).startOpenLoop(g, rate, renew)
}
