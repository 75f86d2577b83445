package transport

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/internal/lib/apipath"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// SetBody encodes body as JSON, unless it is nil or a []byte.
func (k *Call) SetBody(body any) (err error) {
	switch b := body.(type) {
	case nil:
	case []byte:
		k.Body = b
	default:
		if k.Body, err = json.Marshal(b); err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
	}
	return nil
}

// Send sends a call to one endpoint after another, until one gives a definite answer
// or the tries are used up.
func (c *Client) Send(ctx context.Context, k Call, out any) (Reply, error) {
	var failed FailedTries
	for n := range c.Retry.Tries {
		if err := backoff.Wait(ctx, max(c.Retry.PauseBefore(n), failed.Wait)); err != nil {
			return failed.result(c, k, out, err)
		}
		if n > 0 && k.Remake != nil {
			var err error
			if k.Body, err = k.Remake(); err != nil {
				return failed.result(c, k, out, err)
			}
		}
		k.Direct = n > 0 || k.Once
		if failed.stale != nil && !k.Query.Has(ParamWait) {
			k.Limit = min(c.limitOf(k), CheckLimit) // there is an answer already, if an old one
		}
		token := c.Credentials.token.Load()
		r, err := c.tryNextNode(ctx, cmp.Or(k.Endpoints, c.Endpoints), k, out)
		if err == nil {
			return r, nil
		}
		if k.Unsure != nil && !c.Errors.wasRefused(err) {
			*k.Unsure = true
		}
		if ctx.Err() != nil && CodeOf(err) == "" {
			return failed.result(c, k, out, context.Cause(ctx))
		}
		failed.Note(r, err, c.Retry)
		if c.Credentials.WasReplaced(token, err) {
			continue
		}
		if k.Once || !c.Errors.IsRetryable(err) || !k.Repeat && !c.Errors.HadNoEffect(err) || k.QuotaIsFinal && CodeOf(err) == wire.CodeQuotaExceeded {
			break
		}
	}
	return failed.result(c, k, out, nil)
}

var errOtherAnswer = errors.New("the response does not belong to the request")

// tryNextNode sends a call over the session, or else to the current endpoint of the
// rotation, and decodes the answer. If the endpoint gave none, the next call goes to another
// one.
func (c *Client) tryNextNode(ctx context.Context, endpoints *Rotation, k Call, out any) (Reply, error) {
	if r, asked, err := c.askSession(ctx, endpoints, k, out); asked {
		return r, err
	}
	if k.Background > 0 && c.delayed.tryAcquire() {
		defer c.delayed.Release()
	} else {
		k.Background = 0
	}
	endpoint, position := endpoints.Current()
	patience := k.Patience // a closure that used k would move it to the heap
	defer c.limitPatience(&k, endpoint, func() { c.avoidSlowNode(endpoint, endpoints, position, patience) })()
	r, err := c.tryNode(ctx, endpoint, k)
	if err == nil && k.needsFreshData() && c.isOutdated(endpoint, r.Header) {
		err = errStaleView
	}
	if err == nil {
		err = k.decodeAnswer(c, endpoint, r.Body, out)
	}
	tried := r.from != nil || c.Errors.isSilence(err) // else the caller gave up while the call was queued
	if IsFailure(err) && tried && !errors.Is(err, c.Errors.Left) {
		endpoints.Skip(position)
	}
	return r, err
}

// avoidSlowNode makes the next request go to another endpoint, because this one has not answered
// a request that was sent the time ago before now.
func (c *Client) avoidSlowNode(endpoint *url.URL, endpoints *Rotation, position uint64, ago time.Duration) {
	endpoints.Skip(position)
	c.NoteOutcome(endpoint, time.Now().Add(-ago), nil, c.Errors.NoAnswer(endpoint.Host, context.DeadlineExceeded))
}

// needsFreshData reports whether the call reads current data and sets no limit for their age.
// Then the client itself avoids nodes with old data.
func (k *Call) needsFreshData() bool {
	for _, name := range []string{ParamMaxStale, ParamConsistency, "at", "at_revision"} {
		if k.Query.Has(name) {
			return false
		}
	}
	return k.Method == http.MethodGet && apipath.IsNamespaced(k.Path) || k.Path == wire.PathLookup
}

// isOutdated reports whether an answer comes from data that are so old that another node
// should be asked.
func (c *Client) isOutdated(endpoint *url.URL, header http.Header) bool {
	return isBlank(header) || isStale(header) && c.nodes.otherWorks(endpoint)
}

// decodeAnswer decodes the answer to a call, and checks that it belongs to the call.
func (k *Call) decodeAnswer(c *Client, endpoint *url.URL, body []byte, out any) error {
	if err := c.decodeJSON(endpoint.Host, body, out); err != nil {
		return err
	}
	if k.Check != nil && !k.Check() {
		return c.Errors.NoAnswer(endpoint.Host, errOtherAnswer)
	}
	return nil
}

const (
	userAgent = "rollcall-go"

	ParamWait        = "wait_ms" // how long a long poll waits
	ParamMinRevision = "min_revision"
	ParamMaxStale    = "max_stale_ms"
	ParamConsistency = "consistency"
)

// Call is one request, without the endpoint that it is sent to.
type Call struct {
	Method string
	Path   string // escaped
	Query  url.Values
	Header http.Header
	Body   []byte
	Media  string        // media type of the body; "" means JSON
	accept string        // media type of the answer; "" means JSON
	Limit  time.Duration // how long one try may take; 0 means Config.RequestTimeout
	Repeat bool          // repeating the request has the same effect as sending it once
	Op     string        // the op on a session; "" if the call cannot be sent there
	About  string        // id of the lease or mailbox that op applies to
	To     Recipient     // of the op send, which has no about
	Fields []byte        // fields of the frame, as a JSON object; nil means those of body
	Direct bool          // do not use the session
	Check  func() bool   // reports whether the decoded answer belongs to the request; nil means that it does

	Endpoints  *Rotation // where send sends it; nil means Client.endpoints
	AfterClose bool      // the request is a release, which may be sent after the SDK client was closed
	Once       bool      // make one try, over HTTP, because the caller paces the retries

	QuotaIsFinal bool // the call is not repeated after CodeQuotaExceeded

	// Background is the longest time for which the node may delay this heartbeat; limit and patience
	// include it. 0 means that the node must not delay it.
	Background time.Duration

	// Remake makes the body for a further try, or returns why there must be none. nil means
	// that the body stays the same.
	Remake func() ([]byte, error)

	// Unsure is set to true when a try has failed that may have taken effect. It can be
	// nil.
	Unsure *bool

	// Patience is how long the endpoint may take before the next request goes to another
	// one. Then slow is called, but the answer is still accepted until limit. 0 means that
	// nothing happens before limit.
	Patience time.Duration
	slow     func(endpoint string)
	place    *Place // set with patience: where the try waits if a gate queues it

	// UseBy is when the caller gives up, if it is not zero. A gate that has queued the call fails it
	// with ErrBacklog when too little of that time is left. For an ordinary call, admit defaults it to
	// the context's deadline.
	UseBy time.Time
}

// Reply is an answer. Parts of it can be set even if there was an error.
type Reply struct {
	from   *url.URL // the endpoint
	Link   *Link    // nil if the answer came over HTTP
	Header http.Header
	Body   []byte
	Sent   bootclock.Instant // just before the request was sent
	rtt    time.Duration     // without the wait of a background heartbeat
}

// tryNode sends a call to one endpoint, once. The error is a *wire.Problem, a *StatusError,
// a *NoAnswerError or the cause of ctx's end.
func (c *Client) tryNode(ctx context.Context, endpoint *url.URL, k Call) (_ Reply, err error) {
	supervised, release := c.superviseCall(ctx, endpoint, k)
	defer release()

	over, gate := c.http, c.gates[endpoint]
	if k.MayWait() {
		over, gate = c.waiting, nil
	}
	slot, err := c.admit(supervised, gate, endpoint.Host, &k, 1)
	if err != nil {
		return Reply{}, err
	}
	defer func() { slot.release(err) }()

	bounded, progress, cancel := c.limitTry(supervised, endpoint, &k)
	defer cancel()
	req, err := c.newRequest(bounded, endpoint, k)
	if err != nil {
		return Reply{}, err
	}
	progress.limitPage(req.Header)

	r := Reply{from: endpoint, Sent: c.Clock.Now()}
	status, err := c.roundTrip(over, req, &r, progress)
	r.rtt = time.Since(r.Sent.At)
	r.rtt -= k.waited(r)
	switch {
	case ctx.Err() != nil && err != nil:
		return r, context.Cause(ctx)
	case err != nil:
		err = c.Errors.NoAnswer(endpoint.Host, err)
	case status/100 != 2:
		err = c.problemOf(endpoint, status, r)
	}
	if err != nil || !k.Query.Has(ParamWait) {
		c.Meter.AddTry(r.rtt, IsFailure(err)) // the time that a long poll waited is not a round trip
	}
	c.NoteOutcome(endpoint, r.Sent.At, r.Header, err)
	return r, err
}

// superviseCall has the client check the node if it leaves a call unanswered. If the node
// is found not to work while another one does, a call that can be repeated is cancelled, so
// that it can go to the other node.
func (c *Client) superviseCall(ctx context.Context, endpoint *url.URL, k Call) (context.Context, func()) {
	if c.nodes.hasOneNode() {
		return ctx, func() {}
	}
	poll := k.Query.Has(ParamWait)
	release := func() {}
	if k.Repeat && k.Patience == 0 { // else limitPatience sends it to another node, and a late answer counts
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		leave := c.openAt(endpoint, &openRequest{cancel: cancel, needsLeader: poll, longPoll: poll})
		release = func() { leave(); cancel(nil) }
	}
	if k.MayWait() {
		unmonitor := c.MonitorForFailover(endpoint)
		return ctx, func() { unmonitor(); release() }
	}
	doubt := time.AfterFunc(SlowAfter+k.Background, func() { c.CheckIfQuiet(endpoint, SlowAfter) })
	return ctx, func() { doubt.Stop(); release() }
}

// MayWait reports whether the call asks the node to wait before it answers.
func (k *Call) MayWait() bool { return k.Query.Has(ParamWait) || k.Query.Has(ParamMinRevision) }

// roundTrip sends a request and reads the whole answer, so that the connection can be
// reused.
func (c *Client) roundTrip(over *http.Client, req *http.Request, r *Reply, p *progress) (int, error) {
	res, err := over.Do(req)
	if err != nil {
		return 0, failureCause(req.Context(), c.withoutURL(err))
	}
	defer res.Body.Close()
	r.Header = res.Header
	r.Body, err = p.readAll(io.LimitReader(res.Body, c.MaxAnswer+1))
	if err == nil && int64(len(r.Body)) > c.MaxAnswer {
		err = c.Errors.TooLarge
	}
	return res.StatusCode, failureCause(req.Context(), err)
}

// failureCause returns why a request failed: the client's reason if the client ended it, else
// err.
func failureCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, errNodeSilent) || errors.Is(cause, errNodeStale) || errors.Is(cause, errStalled)) {
		return cause
	}
	return err
}

// limitOf returns how long one try of a call may take.
func (c *Client) limitOf(k Call) time.Duration {
	if k.Limit > 0 {
		return k.Limit
	}
	if !k.Query.Has(ParamWait) {
		return c.RequestTimeout
	}
	wait, _ := strconv.ParseInt(k.Query.Get(ParamWait), 10, 32)
	return c.RequestTimeout + time.Duration(max(wait, 0))*time.Millisecond
}

func (c *Client) newRequest(ctx context.Context, endpoint *url.URL, k Call) (*http.Request, error) {
	target := endpoint.String() + k.Path
	if query := c.WithNamespace(k.Path, k.Query); len(query) > 0 {
		target += "?" + strings.ReplaceAll(query.Encode(), "+", "%20") // in a name, nodes read + as a plus
	}
	var body io.Reader
	if k.Body != nil {
		body = bytes.NewReader(k.Body)
	}
	req, err := http.NewRequestWithContext(ctx, k.Method, target, body)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	maps.Copy(req.Header, k.Header)
	req.Header.Set("User-Agent", userAgent)
	req.Header.Set("Accept", cmp.Or(k.accept, wire.TypeJSON))
	if k.Body != nil {
		req.Header.Set("Content-Type", cmp.Or(k.Media, wire.TypeJSON))
	}
	if k.Background > 0 {
		req.Header.Set(wire.HeaderBackground, "true")
	}
	if err := c.tickets.await(ctx); err != nil {
		return nil, err
	}
	c.Credentials.Current().authorize(req.Header)
	return req, nil
}

// WithNamespace adds the client's namespace to a query, if the path belongs to a namespace
// and the query names none.
func (c *Client) WithNamespace(path string, query url.Values) url.Values {
	if c.Namespace == "" || query.Has("ns") || !apipath.IsNamespaced(path) {
		return query
	}
	with := url.Values{"ns": {c.Namespace}}
	maps.Copy(with, query)
	return with
}

// decodeJSON decodes an answer. If it is not the expected JSON, the answer does not come
// from a rollcall node.
func (c *Client) decodeJSON(end string, body []byte, out any) error {
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(body, out); err != nil {
		return c.Errors.NoAnswer(end, fmt.Errorf("the response does not come from a rollcall node: %w", err))
	}
	return nil
}

const (
	HeaderKey    = "Idempotency-Key"
	HeaderIfNone = "If-None-Match"
)

// Recipient names the mailbox, owner or service to which a message is sent.
type Recipient struct{ ID, Owner, Service string }
