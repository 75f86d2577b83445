package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/callback"
)

// Operation is something that the cluster is asked to do once, such as a write with
// an Idempotency-Key. It can take several tries, which are all the same,
// so that it takes effect only once. If an endpoint is slow, its try is
// not cancelled. The next try goes to another endpoint in the meantime, and the first
// answer counts.
type Operation struct {
	Sent      bootclock.Instant // when the first try was sent that may have taken effect
	Unsettled atomic.Int32      // tries that may have taken effect
	Running   sync.WaitGroup    // tries that are still running
	Answered  bool              // used only by the goroutine that owns the retrier

	Place atomic.Pointer[Place] // of the newest try
}

// outcome is the result of one try.
type outcome struct {
	of    *Operation
	call  *Call
	reply Reply
	err   error
	apply func() // uses a good answer
}

// maxTries is how many tries of one retrier may run at the same time.
const maxTries = 8

// Retrier makes the tries of operations, one operation after another. Only one goroutine
// may use it.
type Retrier struct {
	client    *Client
	Endpoints *Rotation
	outcomes  chan *outcome                      // has room for the outcomes of all running tries
	running   int                                // number of running tries
	OnTry     func(rtt time.Duration, err error) // called after each try; may be nil
}

// NewRetrier returns a retrier that uses the endpoints in this order.
func (c *Client) NewRetrier(endpoints *Rotation) *Retrier {
	return &Retrier{client: c, Endpoints: endpoints, outcomes: make(chan *outcome, maxTries)}
}

// TryOnce starts one try of an operation, on a goroutine of its own. It returns when the
// operation has an answer, when this try has failed, or when the endpoint has taken longer
// than the patience of the call. In the last case the try goes on until it is answered or
// tryCtx ends. Its answer still counts: wait and later calls of TryOnce receive it.
//
// When the try ends, accept is called at once, on the goroutine of the try. It returns the try's error,
// or one that says that a good answer had no effect. apply is called when the retrier receives the outcome, on
// the goroutine that owns the retrier.
func (a *Retrier) TryOnce(ctx, tryCtx context.Context, e *Operation, c Call, out any, accept func(Reply, error) error, apply func()) (Reply, error) {
	for a.running == maxTries {
		select {
		case o := <-a.outcomes:
			a.takeOutcome(o)
		case <-ctx.Done():
			return Reply{}, context.Cause(ctx)
		}
	}
	slow := make(chan string, 1)
	c.slow, c.place = func(endpoint string) { slow <- endpoint }, new(Place)
	e.Place.Store(c.place)
	if e.Unsettled.Add(1) == 1 {
		e.Sent = a.client.Clock.Now()
	}
	e.Running.Add(1)
	if !a.client.Spawn(func() {
		defer e.Running.Done()
		o, returned := &outcome{of: e, call: &c, apply: apply}, false
		defer func() {
			if !returned {
				o.err = noAnswer("Config.Transport", callback.ErrGoexit)
			}
			a.outcomes <- o
		}()

		r, err := a.client.tryNextNode(tryCtx, a.Endpoints, c, out)
		o.reply, o.err, returned = r, accept(r, err), true
		if wasRefused(err) || err == nil && o.err != nil {
			e.Unsettled.Add(-1)
		}
	}) {
		e.Running.Done()
		e.Unsettled.Add(-1)
		return Reply{}, ErrClosed
	}
	a.running++
	for {
		select {
		case o := <-a.outcomes:
			a.takeOutcome(o)
			if o.call == &c {
				a.reportTry(ctx, o.reply.RTT, o.err)
			}
			if e.Answered {
				return o.reply, nil
			}
			if o.call == &c || o.of == e && IsDefinite(o.err) {
				return o.reply, o.err
			}
		case endpoint := <-slow:
			err := noAnswer(endpoint, context.DeadlineExceeded)
			a.reportTry(ctx, 0, err)
			return Reply{}, err
		case <-ctx.Done():
			if c.place.withdraw() { // so a caller that gives up in a burst leaves nothing to clean up
				e.Unsettled.Add(-1)
			}
			return Reply{}, context.Cause(ctx)
		}
	}
}

func (a *Retrier) reportTry(ctx context.Context, rtt time.Duration, err error) {
	if a.OnTry != nil && ctx.Err() == nil && !errors.Is(err, ErrBacklog) {
		a.OnTry(rtt, err)
	}
}

// takeOutcome receives the outcome of a try, which may be late. If it is the first good
// answer of its operation, it calls apply.
func (a *Retrier) takeOutcome(o *outcome) {
	a.running--
	if o.err == nil && !o.of.Answered {
		o.of.Answered = true
		o.apply()
	}
}

// Wait waits for d, or until a late answer to the operation e arrives. e may be nil.
func (a *Retrier) Wait(ctx context.Context, e *Operation, d time.Duration) error {
	timer := time.NewTimer(max(d, 0))
	defer timer.Stop()
	for e == nil || !e.Answered {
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
