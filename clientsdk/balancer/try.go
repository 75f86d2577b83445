package balancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// balance sends a request to one instance after another, until a result is final.
func (t *Transport) balance(req *http.Request) (*http.Response, error) {
	body := req.Body
	var stream *streamBody
	if hasBody(req) && req.GetBody == nil {
		stream = &streamBody{source: body}
		body = stream
		defer stream.release()
	}
	m, err := t.pool.current()
	if err = cmp.Or(callerErr(req.Context()), err); err != nil {
		if body != nil {
			body.Close()
		}
		return nil, err
	}
	// Open breakers steer requests elsewhere. If all are open, failing the request without a try
	// would turn a few bad requests into an outage, so it gets one, which is not repeated.
	address, report := t.pool.pick(m, nil, true)
	repeatable := isIdempotent(req) && stream == nil
	for tried := []string{address}; ; tried = append(tried, address) {
		a := &attempt{stream: stream}
		out := a.request(req, address, body)

		var res *http.Response
		if repeatable && len(tried) < t.config.Tries {
			res, err = t.sendWhileListed(out, m.byAddress[address], tried)
		} else {
			res, err = t.toInstances.RoundTrip(out)
		}
		report(a.outcome(req, res, err))
		if err != nil {
			err = fmt.Errorf("instance %s, try %d: %w", address, len(tried), err)
		}
		if len(tried) == t.config.Tries || !a.mayRetry(req, res) {
			return res, err
		}
		if m, _ = t.pool.current(); m == nil {
			return res, err
		}

		// A request that no instance has failed may go to one whose breaker is open.
		lastResort := a.stage.Load() == connecting || errors.Is(err, errAbandoned)
		if address, report = t.pool.pick(m, tried, lastResort); address == "" {
			return res, err
		}
		if hasBody(req) && stream == nil {
			var bodyErr error
			if body, bodyErr = req.GetBody(); bodyErr != nil {
				report(errNoVerdict)
				return res, err
			}
		}
		if res != nil {
			res.Body.Close() // without reading it, which might hang
		}
	}
}

func hasBody(req *http.Request) bool { return req.Body != nil && req.Body != http.NoBody }

// callerErr is ctx.Err, but does not wait for the timer of a deadline: http.Client cancels a
// request by a second timer, which may fire first.
func callerErr(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() == nil && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// The stages of an attempt. net/http goes back from connected to connecting if an idle
// connection turns out to be closed, and only if sending the request again is safe.
const (
	unchecked  int32 = iota // net/http has not accepted the request
	connecting              // the instance has not got the request
	connected
)

// attempt is one try of a request.
type attempt struct {
	stage  atomic.Int32
	stream *streamBody // nil if the request has no body, or can replay it
}

// request returns a copy of req that goes to an address.
func (a *attempt) request(req *http.Request, address string, body io.ReadCloser) *http.Request {
	out := req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { a.stage.Store(connecting) },
		GotConn: func(httptrace.GotConnInfo) {
			if a.stage.Store(connected); a.stream != nil {
				a.stream.taken.Store(true)
			}
		},
	}))
	out.URL = new(*req.URL)
	out.URL.Host, out.Host, out.Body = address, cmp.Or(req.Host, req.URL.Host), body
	return out
}

var errServerStatus = errors.New("the instance responded with a server error")

// outcome returns what the breaker learns from a result. A deadline that passes counts as a
// failure, because it may be the only sign of an instance that hangs.
func (a *attempt) outcome(req *http.Request, res *http.Response, err error) error {
	switch {
	case err == nil && res.StatusCode >= 500 && res.StatusCode != http.StatusNotImplemented:
		return errServerStatus
	case err == nil:
		return nil
	case a.stage.Load() == unchecked, errors.Is(req.Context().Err(), context.Canceled), a.stream != nil && a.stream.failed.Load():
		return errNoVerdict
	}
	return err
}

// mayRetry reports whether another instance should get the request. res is nil after an error.
func (a *attempt) mayRetry(req *http.Request, res *http.Response) bool {
	switch {
	case callerErr(req.Context()) != nil, a.stream != nil && a.stream.taken.Load():
		return false
	case res != nil:
		return res.StatusCode >= http.StatusBadGateway && res.StatusCode <= http.StatusGatewayTimeout && isIdempotent(req)
	}
	stage := a.stage.Load()
	return stage == connecting || stage == connected && isIdempotent(req)
}

func isIdempotent(req *http.Request) bool {
	switch req.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	_, hasKey := req.Header["Idempotency-Key"]
	_, hasOldKey := req.Header["X-Idempotency-Key"]
	return hasKey || hasOldKey
}

// streamBody is a request body that cannot be replayed. net/http closes a body even if it gets
// no connection; streamBody ignores that, so that the next try can still send it.
type streamBody struct {
	source io.ReadCloser
	taken  atomic.Bool // a try has got a connection, and will close the body
	failed atomic.Bool // reading has failed, which is not the fault of the instance
	closed sync.Once
}

func (b *streamBody) Read(p []byte) (int, error) {
	b.taken.Store(true)
	n, err := b.source.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		b.failed.Store(true)
	}
	return n, err
}

func (b *streamBody) Close() (err error) {
	if b.taken.Load() {
		b.closed.Do(func() { err = b.source.Close() })
	}
	return err
}

// release closes the body unless a try has taken it.
func (b *streamBody) release() {
	if !b.taken.Swap(true) {
		_ = b.Close()
	}
}
