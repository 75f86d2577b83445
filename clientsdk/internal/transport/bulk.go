package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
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
	for range c.nodes {
		n, position := c.Endpoints.Current()
		res, err := n.bulkOnce(ctx, k, body)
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
		if !IsRetryable(err) || k.Method != http.MethodGet && !hadNoEffect(err) {
			break
		}
	}
	return nil, nil, failed.Err
}

// bulkOnce sends the request, and returns a successful answer or an error.
// If the node is found to hang, a GET is cancelled. Other requests are not, because they
// may be nearly done.
func (n *Node) bulkOnce(ctx context.Context, k Call, body *Body) (_ *http.Response, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			cancel(nil)
		}
	}()
	req, err := n.newRequest(ctx, &k)
	if err == nil {
		err = body.applyTo(req)
	}
	if err != nil {
		return nil, err
	}
	if k.Method == http.MethodGet {
		defer n.supervise(&openRequest{cancel: cancel, longPoll: true})()
	}

	sent := time.Now()
	res, err := n.client.waiting.Do(req)
	if err != nil {
		err = n.noAnswer(ctx, explainDial(err))
		if context.Cause(ctx) == nil || errors.Is(err, errNodeSilent) {
			n.NoteOutcome(sent, nil, err)
		}
		return nil, err
	}
	if res.StatusCode/100 != 2 {
		defer res.Body.Close()
		return nil, n.readProblem(res, MaxHeaderSize, func(err error) error { return noAnswer(n.Host, err) })
	}
	res.Body = &bulkAnswer{ReadCloser: res.Body, host: n.Host, cancel: cancel}
	return res, nil
}

// bulkAnswer is the body of a large answer. A read fails if it has to wait too long,
// because then the node hangs. Only one goroutine may read it.
type bulkAnswer struct {
	io.ReadCloser
	host   string
	cancel context.CancelCauseFunc
	silent atomic.Bool
}

func (b *bulkAnswer) Read(p []byte) (int, error) {
	alarm := time.AfterFunc(maxSilence, func() {
		b.silent.Store(true)
		b.cancel(errSilent)
	})
	defer alarm.Stop()

	n, err := b.ReadCloser.Read(p)
	if err != nil && b.silent.Load() {
		err = noAnswer(b.host, errSilent)
	}
	return n, err
}

func (b *bulkAnswer) Close() error {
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
