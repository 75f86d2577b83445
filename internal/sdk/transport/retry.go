package transport

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/callback"
)

// Retry spaces the tries of a call: Base at first, then twice as long each time, up to Max. Half of
// each pause is random.
type Retry struct {
	Tries     int
	Base, Max time.Duration
}

// PauseBefore returns how long to wait before try n. Try 0 is the first and does not wait.
// The pause doubles ten times at most, also below Max.
func (r Retry) PauseBefore(n int) time.Duration {
	return backoff.HalfJitter(backoff.Exponential{First: r.Base, Max: r.Max}.Delay(min(n, 11)))
}

// Wait waits before try n, and at least for as long as the refusal of the last try has asked.
func (r Retry) Wait(ctx context.Context, n int, last error) error {
	return backoff.Wait(ctx, max(r.PauseBefore(n), RetryAfter(last)))
}

// Await waits for d, or until wake is signalled or closed. It returns false if ctx ends first.
func Await(ctx context.Context, wake <-chan struct{}, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
		return false
	}
	return true
}

// retryAfter returns the pause that an answer asks for with Retry-After, at most Max.
func (r Retry) retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.Atoi(h.Get("Retry-After"))
	if err != nil || seconds <= 0 {
		return 0
	}
	return min(time.Duration(min(seconds, 3600))*time.Second, r.Max)
}

// Reconnect calls connect again and again, until that returns a final error or ctx ends. Each connection
// that ends soon makes the next pause longer. If one has lasted longer than the longest pause, the pauses
// start again from the shortest. connect returns the response and the error that have ended its connection.
func (r Retry) Reconnect(ctx context.Context, connect func() (final bool, _ http.Header, _ error)) error {
	for n := 1; ctx.Err() == nil; n++ {
		began := time.Now()
		final, header, err := connect()
		if final {
			return err
		}
		if time.Since(began) > r.Max {
			n = 1
		}
		backoff.Sleep(ctx, max(r.PauseBefore(n), r.retryAfter(header), RetryAfter(err)))
	}
	return context.Cause(ctx)
}

// FailedTries collects the errors of several tries and keeps the most useful one: a problem
// that a node reports about the cluster is more useful than another node's silence.
type FailedTries struct {
	reply Reply
	Err   error
	Wait  time.Duration
	stale *Reply // the newest answer of a node that has not heard of a leader for too long
}

// Note adds a failed try, and sets Wait to the pause that its response asks for.
func (t *FailedTries) Note(r Reply, err error, retry Retry) {
	t.Wait = max(retry.retryAfter(r.Header), min(RetryAfter(err), retry.Max))
	if errors.Is(err, errStaleView) && !isBlank(r.Header) &&
		(t.stale == nil || RevisionOf(t.stale.Header) < RevisionOf(r.Header)) {
		t.stale = &r
	}
	if t.Err == nil || CodeOf(err) != "" || !errors.As(t.Err, new(*wire.Problem)) {
		t.reply, t.Err = r, err
	}
}

// result returns the result of all tries. err says why no further try is made; it is nil if
// the tries are used up.
func (t *FailedTries) result(k Call, out any, err error) (Reply, error) {
	switch {
	case t.stale != nil:
		return *t.stale, k.decodeAnswer(*t.stale, out)
	case err != nil:
		return t.reply, WithCause(err, t.Err)
	}
	return t.reply, t.Err
}

// WithCause adds the last failure, if there is one, to the error that has ended the tries.
func WithCause(err, failure error) error {
	if failure == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", err, failure)
}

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

	Place atomic.Pointer[Place] // of the newest try; nil before the first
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
// tryCtx ends. Its answer still counts: Wait and later calls of TryOnce receive it.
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

// hedge decides when a try has taken so long that the next one goes to another node. Two delays are the
// client's own, and do not count: the backlog of its queue, and the time for which the process did not
// get to run. Another try would only add to both.
type hedge struct {
	node       *Node
	place      *Place
	unhurried  time.Duration // Call.Patience
	maxBacklog time.Duration // 0 means no limit
	giveUp     func()

	mu       sync.Mutex    // guards the fields below
	patience time.Duration // Call.Hurry while that applies
	timer    *time.Timer
	began    time.Time
	due      time.Time // of the timer
	graced   bool      // the timer was late once, and the response got more time
	hangs    bool      // the node was found to hang
	over     bool
}

// limitPatience calls pass and then k.slow when the endpoint has not answered within
// k.Patience or k.Hurry, or as soon as its node is found to hang. pass gets the timeout that
// has applied. The caller calls stop when the call has ended.
func (n *Node) limitPatience(k *Call, pass func(time.Duration)) (stop func()) {
	if k.Patience <= 0 {
		return func() {}
	}

	slow := k.slow
	h := &hedge{node: n, place: k.place, unhurried: k.Patience, patience: k.Patience, began: time.Now()}
	h.giveUp = func() {
		pass(h.patience) // safe without mu, because the hedge is over
		slow(n.Host)
	}
	if k.Hurry > 0 {
		h.patience = min(k.Hurry, k.Patience)
	}
	if k.priority() <= ForBackground {
		h.maxBacklog = k.Patience // a renewal cannot wait for a node that serves, but too slowly
	}

	h.mu.Lock()
	h.due, h.timer = h.began.Add(h.patience), time.AfterFunc(h.patience, h.fire)
	h.mu.Unlock()

	leave := n.supervise(&openRequest{cancel: h.noteHang})
	return func() {
		leave()
		h.stop()
	}
}

func (h *hedge) fire() {
	if h.expire() {
		h.giveUp()
	}
}

// expire returns true, at most once, if the time is over. Otherwise it sets the timer again.
func (h *hedge) expire() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.over {
		return false
	}

	if h.patience < h.unhurried && h.node.explainsDelay() {
		h.patience = h.unhurried
	}

	backlog, now := h.place.backlog(), time.Now()
	if h.maxBacklog > 0 {
		backlog = min(backlog, h.maxBacklog)
	}
	left := h.patience + backlog - now.Sub(h.began)
	if left <= 0 && !h.graced {
		// If the timer is late, so is the goroutine that reads the response.
		left, h.graced = min(now.Sub(h.due), h.patience/4), true
	}

	if h.over = left <= 0 || h.hangs; !h.over {
		h.due = now.Add(left)
		h.timer.Reset(left)
	}
	return h.over
}

// noteHang ends the wait, because the node hangs.
func (h *hedge) noteHang(error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hangs = true
	h.timer.Reset(0)
}

func (h *hedge) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.over = true
	h.timer.Stop()
}
