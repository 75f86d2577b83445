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

// Operation is something that the cluster is asked to do once, such as a heartbeat or a
// grant. It can take several tries, which all carry the same seqs or the same
// Idempotency-Key, so that it takes effect only once. If an endpoint is slow, its try is
// not cancelled. The next try goes to another endpoint in the meantime, and the first
// answer counts.
type Operation struct {
	Sent      bootclock.Instant // when the first try was sent that may have taken effect: T counts from here
	Unsettled atomic.Int32      // tries that may have taken effect
	Running   sync.WaitGroup    // tries that are still running
	Answered  bool              // used only by the goroutine that owns the retrier

	Place atomic.Pointer[Place] // of the newest try
}

// Outcome is the result of one try.
type Outcome struct {
	of    *Operation
	call  *Call
	reply Reply
	Err   error
	apply func() // uses a good answer
}

// MaxTries is how many tries of one retrier may run at the same time.
const MaxTries = 8

// Retrier makes the tries of operations, one operation after another. Only one goroutine
// may use it.
type Retrier struct {
	client    *Client
	Endpoints *Rotation
	Outcomes  chan *Outcome                      // has room for the outcomes of all running tries
	running   int                                // number of running tries
	Trips     [2]time.Duration                   // the last two round trips, the newest first; 0 if there was none
	OnTry     func(rtt time.Duration, err error) // called after each try; may be nil
	OnOutcome func()                             // called on the goroutine of a try when its outcome is in Outcomes; may be nil
}

// NewRetrier returns a retrier that uses the endpoints in this order.
func (c *Client) NewRetrier(endpoints *Rotation) *Retrier {
	return &Retrier{client: c, Endpoints: endpoints, Outcomes: make(chan *Outcome, MaxTries)}
}

// TryOnce starts one try of an operation, on a goroutine of its own. It returns when the
// operation has an answer, when this try has failed, or when the endpoint has taken longer
// than the patience of the call. In the last case the try goes on until it is answered or
// tryCtx ends. Its answer still counts: wait and later calls of TryOnce receive it.
//
// When a good answer arrives, accept is called at once, on the goroutine of the try. Its error
// means that the try had no effect. apply is called when the retrier receives the outcome, on
// the goroutine that owns the retrier.
func (a *Retrier) TryOnce(ctx, tryCtx context.Context, e *Operation, c Call, out any, accept func(Reply) error, apply func()) (Reply, error) {
	for a.running == MaxTries {
		select {
		case o := <-a.Outcomes:
			a.TakeOutcome(o)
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
		o, returned := &Outcome{of: e, call: &c, apply: apply}, false
		defer func() {
			if !returned {
				o.Err = a.client.Errors.NoAnswer("Config.Transport", callback.ErrGoexit)
			}
			a.Outcomes <- o
			if a.OnOutcome != nil {
				a.OnOutcome()
			}
		}()

		r, err := a.client.tryNextNode(tryCtx, a.Endpoints, c, out)
		refused := a.client.Errors.wasRefused(err)
		if err == nil && accept != nil {
			err = accept(r)
			refused = err != nil
		}
		if refused {
			e.Unsettled.Add(-1)
		}
		o.reply, o.Err, returned = r, err, true
	}) {
		e.Running.Done()
		e.Unsettled.Add(-1)
		return Reply{}, a.client.Errors.Closed
	}
	a.running++
	for {
		select {
		case o := <-a.Outcomes:
			a.TakeOutcome(o)
			if o.call == &c {
				a.reportTry(ctx, o.reply.rtt, o.Err)
			}
			if e.Answered {
				return o.reply, nil
			}
			if o.call == &c || o.of == e && a.client.Errors.IsDefinite(o.Err) {
				return o.reply, o.Err
			}
		case endpoint := <-slow:
			err := a.client.Errors.NoAnswer(endpoint, context.DeadlineExceeded)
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

// TakeOutcome receives the outcome of a try, which may be late. If it is the first good
// answer of its operation, it calls apply.
func (a *Retrier) TakeOutcome(o *Outcome) {
	a.running--
	if o.Err != nil {
		return
	}
	a.Trips = [2]time.Duration{o.reply.rtt, a.Trips[0]}
	if !o.of.Answered {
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
		case o := <-a.Outcomes:
			a.TakeOutcome(o)
		case <-timer.C:
			return nil
		case <-ctx.Done():
		}
	}
	return nil
}
