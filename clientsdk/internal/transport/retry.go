package transport

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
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
		(t.stale == nil || OriginOf(t.stale.Header).Revision < OriginOf(r.Header).Revision) {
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
