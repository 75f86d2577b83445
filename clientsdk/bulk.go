package clientsdk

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

// Body is the body of a [Client.Bulk] request. It may be larger than the memory.
type Body struct {
	Media string // media type
	Size  int64  // in bytes
	// Open returns a reader at the beginning of the body. It is called once for each try.
	Open func() (io.Reader, error)
}

// Bulk sends one request whose body or answer is too large for Do, such as a backup.
// Config.RequestTimeout does not apply: Bulk may take as long as ctx allows.
//
// The caller reads the body of the answer and closes it. Reading fails with
// io.ErrUnexpectedEOF if the body was cut off, and with a *NoAnswerError if nothing arrives
// for 45 s.
//
// Bulk tries each endpoint at most once. It goes on to the next one after a GET without an
// answer, or if the request certainly had no effect. It returns the same errors as Do.
func (c *Client) Bulk(ctx context.Context, method, path string, query url.Values, body *Body) (io.ReadCloser, http.Header, error) {
	if err := c.checkUsable(); err != nil {
		return nil, nil, err
	}
	var failed failedTries
	for range len(c.endpoints.list.urls) {
		endpoint, position := c.endpoints.current()
		res, err := c.bulkOnce(ctx, endpoint, call{method: method, path: path, query: query}, body)
		if err == nil {
			return res.Body, res.Header, nil
		}
		failed.note(reply{}, err, c.config.Retry)
		if ctx.Err() != nil {
			return nil, nil, context.Cause(ctx)
		}
		if isFailure(err) {
			c.endpoints.skipEndpoint(position)
		}
		if !IsRetryable(err) || method != http.MethodGet && !hadNoEffect(err) {
			break
		}
	}
	return nil, nil, failed.err
}

// bulkOnce sends the request to one endpoint, and returns a successful answer or an error.
// If the node is found to hang, a GET is cancelled. Other requests are not, because they
// may be nearly done.
func (c *Client) bulkOnce(ctx context.Context, endpoint *url.URL, k call, body *Body) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := c.newRequest(ctx, endpoint, k)
	if err == nil {
		err = body.applyTo(req)
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	if k.method == http.MethodGet {
		defer c.openAt(endpoint, &openRequest{cancel: cancel, longPoll: true})()
	}
	sent := time.Now()
	res, err := c.waiting.Do(req)
	if err != nil {
		err = &NoAnswerError{Endpoint: endpoint.Host, Err: failureCause(ctx, withoutURL(err))}
		if context.Cause(ctx) == nil || errors.Is(err, errNodeSilent) {
			c.noteOutcome(endpoint, sent, nil, err)
		}
		cancel(nil)
		return nil, err
	}
	if res.StatusCode/100 == 2 {
		res.Body = newBulkAnswer(endpoint, res.Body, cancel)
		return res, nil
	}
	defer cancel(nil)
	defer res.Body.Close()
	r := reply{header: res.Header}
	if r.body, err = io.ReadAll(io.LimitReader(res.Body, maxHeaderSize)); err != nil {
		return nil, &NoAnswerError{Endpoint: endpoint.Host, Err: err}
	}
	return nil, c.problemOf(endpoint, res.StatusCode, r)
}

// bulkAnswer is the body of a large answer. A read fails if it has to wait too long,
// because then the node hangs. Only one goroutine may read it.
type bulkAnswer struct {
	io.ReadCloser
	endpoint *url.URL
	cancel   context.CancelCauseFunc
	alarm    *time.Timer // runs while a read waits
	silent   atomic.Bool
}

func newBulkAnswer(endpoint *url.URL, body io.ReadCloser, cancel context.CancelCauseFunc) *bulkAnswer {
	b := &bulkAnswer{ReadCloser: body, endpoint: endpoint, cancel: cancel}
	b.alarm = time.AfterFunc(maxSilence, func() {
		b.silent.Store(true)
		cancel(errSilent)
	})
	b.alarm.Stop()
	return b
}

func (b *bulkAnswer) Read(p []byte) (int, error) {
	b.alarm.Reset(maxSilence)
	defer b.alarm.Stop()
	n, err := b.ReadCloser.Read(p)
	if err != nil && b.silent.Load() {
		err = &NoAnswerError{Endpoint: b.endpoint.Host, Err: errSilent}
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
