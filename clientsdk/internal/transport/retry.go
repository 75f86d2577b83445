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

// retryAfter returns the pause that an answer asks for with Retry-After, at most Max.
func (r Retry) retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.Atoi(h.Get("Retry-After"))
	if err != nil || seconds <= 0 {
		return 0
	}
	return min(time.Duration(min(seconds, 3600))*time.Second, r.Max)
}

// ReconnectPause computes the pauses between connections. Each connection that ends soon
// makes the next pause longer.
type ReconnectPause struct {
	n     int
	Began time.Time
	asked time.Duration // the pause that the node has asked for
}

// Wait waits until the next connection may be opened. It does not wait for the first one.
func (l *ReconnectPause) Wait(ctx context.Context, retry Retry) error {
	err := backoff.Wait(ctx, max(retry.PauseBefore(l.n), l.asked))
	l.Began = time.Now()
	return err
}

// RecordEnd notes that a connection has ended. If it lasted longer than the longest pause,
// the pauses start again from the shortest.
func (l *ReconnectPause) RecordEnd(h http.Header, err error, retry Retry) {
	if time.Since(l.Began) > retry.Max {
		l.n = 0
	}
	l.n++
	l.asked = max(retry.retryAfter(h), RetryAfter(err))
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
func (t *FailedTries) result(c *Client, k Call, out any, err error) (Reply, error) {
	switch {
	case t.stale != nil:
		return *t.stale, k.decodeAnswer(c, t.stale.from, t.stale.Body, out)
	case err != nil:
		return t.reply, t.WithCause(err)
	}
	return t.reply, t.Err
}

// WithCause adds the kept error to err, which ended the tries.
func (t *FailedTries) WithCause(err error) error {
	if t.Err == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", err, t.Err)
}
