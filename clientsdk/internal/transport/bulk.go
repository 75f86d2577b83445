package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"
)

// Body is the body of a Bulk request.
type Body struct {
	Media string
	Size  int64
	Open  func() (io.Reader, error) // called once for each try
}

// Bulk sends a call whose body or response may be larger than the memory. It has no timeout, and
// tries each endpoint at most once.
func (c *Client) Bulk(ctx context.Context, k Call, body *Body) (io.ReadCloser, http.Header, error) {
	var failed FailedTries
	for range len(c.nodes.urls) {
		endpoint, position := c.Endpoints.Current()
		res, err := c.bulkOnce(ctx, endpoint, k, body)
		if err == nil {
			return res.Body, res.Header, nil
		}
		failed.Note(Reply{}, err, c.Retry)
		if ctx.Err() != nil {
			return nil, nil, context.Cause(ctx)
		}
		if IsFailure(err) {
			c.Endpoints.Skip(position)
		}
		if !c.Errors.IsRetryable(err) || k.Method != http.MethodGet && !c.Errors.HadNoEffect(err) {
			break
		}
	}
	return nil, nil, failed.Err
}

// bulkOnce sends the request to one endpoint, and returns a successful answer or an error.
// If the node is found to hang, a GET is cancelled. Other requests are not, because they
// may be nearly done.
func (c *Client) bulkOnce(ctx context.Context, endpoint *url.URL, k Call, body *Body) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := c.newRequest(ctx, endpoint, k)
	if err == nil {
		err = body.applyTo(req)
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	if k.Method == http.MethodGet {
		defer c.openAt(endpoint, &openRequest{cancel: cancel, longPoll: true})()
	}
	sent := time.Now()
	res, err := c.waiting.Do(req)
	if err != nil {
		err = c.Errors.NoAnswer(endpoint.Host, failureCause(ctx, c.withoutURL(err)))
		if context.Cause(ctx) == nil || errors.Is(err, errNodeSilent) {
			c.NoteOutcome(endpoint, sent, nil, err)
		}
		cancel(nil)
		return nil, err
	}
	if res.StatusCode/100 == 2 {
		res.Body = newBulkAnswer(c.Errors.NoAnswer(endpoint.Host, errSilent), res.Body, cancel)
		return res, nil
	}
	defer cancel(nil)
	defer res.Body.Close()
	r := Reply{Header: res.Header}
	if r.Body, err = io.ReadAll(io.LimitReader(res.Body, MaxHeaderSize)); err != nil {
		return nil, c.Errors.NoAnswer(endpoint.Host, err)
	}
	return nil, c.problemOf(endpoint, res.StatusCode, r)
}

// bulkAnswer is the body of a large answer. A read fails if it has to wait too long,
// because then the node hangs. Only one goroutine may read it.
type bulkAnswer struct {
	io.ReadCloser
	timeout error // of a read that has waited too long
	cancel  context.CancelCauseFunc
	alarm   *time.Timer // runs while a read waits
	silent  atomic.Bool
}

func newBulkAnswer(timeout error, body io.ReadCloser, cancel context.CancelCauseFunc) *bulkAnswer {
	b := &bulkAnswer{ReadCloser: body, timeout: timeout, cancel: cancel}
	b.alarm = time.AfterFunc(MaxSilence, func() {
		b.silent.Store(true)
		cancel(errSilent)
	})
	b.alarm.Stop()
	return b
}

func (b *bulkAnswer) Read(p []byte) (int, error) {
	b.alarm.Reset(MaxSilence)
	defer b.alarm.Stop()
	n, err := b.ReadCloser.Read(p)
	if err != nil && b.silent.Load() {
		err = b.timeout
	}
	return n, err
}

func (b *bulkAnswer) Close() error {
	b.alarm.Stop()
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

func (b *Body) applyTo(req *http.Request) error {
	if b == nil {
		req.Header.Set("Accept", "*/*")
		return nil
	}
	r, err := b.Open()
	if err != nil {
		return fmt.Errorf("read the request body: %w", err)
	}
	req.Body, req.ContentLength = io.NopCloser(r), b.Size
	req.Header.Set("Content-Type", b.Media)
	return nil
}
