package clientsdk

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/callback"
)

// operation is something that the cluster is asked to do once, such as a heartbeat or a
// grant. It can take several tries, which all carry the same seqs or the same
// Idempotency-Key, so that it takes effect only once. If an endpoint is slow, its try is
// not cancelled. The next try goes to another endpoint in the meantime, and the first
// answer counts.
type operation struct {
	sent      instant        // when the first try was sent that may have taken effect: T counts from here
	unsettled atomic.Int32   // tries that may have taken effect
	running   sync.WaitGroup // tries that are still running
	answered  bool           // used only by the goroutine that owns the retrier

	place atomic.Pointer[place] // of the newest try
}

// outcome is the result of one try.
type outcome struct {
	of    *operation
	call  *call
	reply reply
	err   error
	apply func() // uses a good answer
}

// errTransportExit is the error of a try in which Config.Transport called runtime.Goexit.
var errTransportExit error = &NoAnswerError{Endpoint: "Config.Transport", Err: callback.ErrGoexit}

// maxTries is how many tries of one retrier may run at the same time.
const maxTries = 8

// retrier makes the tries of operations, one operation after another. Only one goroutine
// may use it.
type retrier struct {
	client    *Client
	endpoints *rotation
	outcomes  chan *outcome                      // has room for the outcomes of all running tries
	running   int                                // number of running tries
	trips     [2]time.Duration                   // the last two round trips, the newest first; 0 if there was none
	onTry     func(rtt time.Duration, err error) // called after each try; may be nil
}

func newRetrier(c *Client, endpoints *rotation) *retrier {
	return &retrier{client: c, endpoints: endpoints, outcomes: make(chan *outcome, maxTries)}
}

// tryOnce starts one try of an operation, on a goroutine of its own. It returns when the
// operation has an answer, when this try has failed, or when the endpoint has taken longer
// than the patience of the call. In the last case the try goes on until it is answered or
// tryCtx ends. Its answer still counts: wait and later calls of tryOnce receive it.
//
// When a good answer arrives, accept is called at once, on the goroutine of the try. apply
// is called when the retrier receives the outcome, on the goroutine that owns the retrier.
func (a *retrier) tryOnce(ctx, tryCtx context.Context, e *operation, c call, out any, accept func(reply) error, apply func()) (reply, error) {
	for a.running == maxTries {
		select {
		case o := <-a.outcomes:
			a.takeOutcome(o)
		case <-ctx.Done():
			return reply{}, context.Cause(ctx)
		}
	}
	slow := make(chan string, 1)
	c.slow, c.place = func(endpoint string) { slow <- endpoint }, new(place)
	e.place.Store(c.place)
	if e.unsettled.Add(1) == 1 {
		e.sent = a.client.clock.now()
	}
	e.running.Add(1)
	if !a.client.spawn(func() {
		defer e.running.Done()
		o := &outcome{of: e, call: &c, err: errTransportExit, apply: apply}
		defer func() { a.outcomes <- o }()
		r, err := a.client.tryNextNode(tryCtx, a.endpoints, c, out)
		if err == nil && accept != nil {
			err = accept(r)
		}
		if wasRefused(err) {
			e.unsettled.Add(-1)
		}
		o.reply, o.err = r, err
	}) {
		e.running.Done()
		e.unsettled.Add(-1)
		return reply{}, ErrClosed
	}
	a.running++
	for {
		select {
		case o := <-a.outcomes:
			a.takeOutcome(o)
			if o.call == &c {
				a.reportTry(ctx, o.reply.rtt, o.err)
			}
			if e.answered {
				return o.reply, nil
			}
			if o.call == &c || o.of == e && isDefinite(o.err) {
				return o.reply, o.err
			}
		case endpoint := <-slow:
			err := &NoAnswerError{Endpoint: endpoint, Err: context.DeadlineExceeded}
			a.reportTry(ctx, 0, err)
			return reply{}, err
		case <-ctx.Done():
			if c.place.withdraw() { // so a caller that gives up in a burst leaves nothing to clean up
				e.unsettled.Add(-1)
			}
			return reply{}, context.Cause(ctx)
		}
	}
}

func (a *retrier) reportTry(ctx context.Context, rtt time.Duration, err error) {
	if a.onTry != nil && ctx.Err() == nil && !errors.Is(err, errBacklog) {
		a.onTry(rtt, err)
	}
}

// takeOutcome receives the outcome of a try, which may be late. If it is the first good
// answer of its operation, it calls apply.
func (a *retrier) takeOutcome(o *outcome) {
	a.running--
	if o.err != nil {
		return
	}
	a.trips = [2]time.Duration{o.reply.rtt, a.trips[0]}
	if !o.of.answered {
		o.of.answered = true
		o.apply()
	}
}

// wait waits for d, or until a late answer to the operation e arrives. e may be nil.
func (a *retrier) wait(ctx context.Context, e *operation, d time.Duration) error {
	timer := time.NewTimer(max(d, 0))
	defer timer.Stop()
	for e == nil || !e.answered {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if d <= 0 {
			return nil
		}
		select {
		case o := <-a.outcomes:
			a.takeOutcome(o)
		case <-timer.C:
			return nil
		case <-ctx.Done():
		}
	}
	return nil
}

// wasRefused reports whether a try certainly did not take effect.
func wasRefused(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Status/100 == 4 {
		return true
	}
	return hadNoEffect(err) || errors.Is(err, errSeqUsed) || errors.Is(err, errBacklog)
}
