package clientsdk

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
	"github.com/rollcall/rollcall/internal/lib/apipath"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// Do sends one request and returns the body and the headers of the answer, even if there is
// an error. body is encoded as JSON, unless it is nil or a []byte with JSON. If out is not
// nil, the answer is decoded into it. If the path belongs to a namespace and query names
// none, the client adds its own.
//
// If there is no definite answer, Do tries again at another endpoint, as Config.Retry says.
// It repeats every GET, PUT and DELETE, except an eviction, which could end a newer epoch.
// It repeats a POST or PATCH only if the request certainly had no effect.
//
// A GET that sets no limit for staleness or consistency also goes to another node if the
// first one has not heard of a leader for 10 s. If no node has newer data, the newest of
// these answers is returned. A node that has never heard of a leader and has no data does
// not count as an answer; if there is no other, the error is one for which IsTooStale is
// true.
//
// The error is or wraps a *wire.Problem, a *StatusError, a *NoAnswerError or the cause of
// ctx's end. The functions whose names begin with Is tell them apart.
func (c *Client) Do(ctx context.Context, method, path string, query url.Values, body, out any) ([]byte, http.Header, error) {
	k := call{method: method, path: path, query: query, repeat: isRepeatable(method, query)}
	k.quotaIsFinal = strings.HasPrefix(path, wire.PathCatalogNodes) // an agent has other records to send
	managesJob := strings.HasPrefix(path, wire.PathJobs+"/") && !strings.HasSuffix(path, "/runs")
	if managesJob || path == wire.PathSilences || path == wire.PathExpectations || strings.HasPrefix(path, wire.PathIncidents+"/") {
		k.repeat, k.quotaIsFinal = true, true // these writes are idempotent, and only people free their quotas
	}
	return c.sendCall(ctx, k, body, out)
}

// isRepeatable reports whether repeating a request has the same effect as sending it once.
func isRepeatable(method string, query url.Values) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut:
		return true
	case http.MethodDelete:
		return !query.Has("evict")
	}
	return false
}

// sendCall encodes the body of a call, sends the call, and decodes the answer.
func (c *Client) sendCall(ctx context.Context, k call, body, out any) ([]byte, http.Header, error) {
	if err := k.setBody(body); err != nil {
		return nil, nil, err
	}
	r, err := c.retryCall(ctx, k, out)
	return r.body, r.header, err
}

func (k *call) setBody(body any) (err error) {
	switch b := body.(type) {
	case nil:
	case []byte:
		k.body = b
	default:
		if k.body, err = json.Marshal(b); err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
	}
	return nil
}

// retryCall sends a call to one endpoint after another, until one gives a definite answer
// or the tries are used up.
func (c *Client) retryCall(ctx context.Context, k call, out any) (reply, error) {
	if err := c.checkUsable(); err == errNotMade || err != nil && !k.afterClose {
		return reply{}, err
	}
	if c.session != nil && (k.op == wire.OpAck || k.op == wire.OpNack) {
		defer c.session.dropEarlyPushes(k.about)
	}
	var failed failedTries
	for n := range c.config.Retry.Tries {
		if err := backoff.Wait(ctx, max(c.config.Retry.pauseBefore(n), failed.wait)); err != nil {
			return failed.result(k, out, err)
		}
		if n > 0 && k.remake != nil {
			var err error
			if k.body, err = k.remake(); err != nil {
				return failed.result(k, out, err)
			}
		}
		k.direct = n > 0 || k.once
		if failed.stale != nil && !k.query.Has(paramWait) {
			k.limit = min(c.limitOf(k), checkLimit) // there is an answer already, if an old one
		}
		token := c.credentials.token.Load()
		r, err := c.tryNextNode(ctx, cmp.Or(k.endpoints, c.endpoints), k, out)
		if err == nil {
			return r, nil
		}
		if k.unsure != nil && !wasRefused(err) {
			*k.unsure = true
		}
		if ctx.Err() != nil && CodeOf(err) == "" {
			return failed.result(k, out, context.Cause(ctx))
		}
		failed.note(r, err, c.config.Retry)
		if c.credentials.wasReplaced(token, err) {
			continue
		}
		if k.once || !IsRetryable(err) || !k.repeat && !hadNoEffect(err) || k.quotaIsFinal && CodeOf(err) == wire.CodeQuotaExceeded {
			break
		}
	}
	return failed.result(k, out, nil)
}

var errOtherAnswer = errors.New("the response does not belong to the request")

// tryNextNode sends a call over the session, or else to the current endpoint of the
// rotation, and decodes the answer. If the endpoint gave none, the next call goes to another
// one.
func (c *Client) tryNextNode(ctx context.Context, endpoints *rotation, k call, out any) (reply, error) {
	if r, asked, err := c.askSession(ctx, endpoints, k, out); asked {
		return r, err
	}
	if k.background > 0 && c.delayed.tryAcquire() {
		defer c.delayed.release()
	} else {
		k.background = 0
	}
	endpoint, position := endpoints.current()
	patience := k.patience // a closure that used k would move it to the heap
	defer c.limitPatience(&k, endpoint, func() { c.avoidSlowNode(endpoint, endpoints, position, patience) })()
	r, err := c.tryNode(ctx, endpoint, k)
	if err == nil && k.needsFreshData() && c.isOutdated(endpoint, r.header) {
		err = errStaleView
	}
	if err == nil {
		err = k.decodeAnswer(endpoint, r.body, out)
	}
	tried := r.from != nil || isSilence(err)                 // else the caller gave up while the call was queued
	if isFailure(err) && tried && !errors.Is(err, ErrLeft) { // Leave cancels a heartbeat, and then needs the same node
		endpoints.skipEndpoint(position)
	}
	return r, err
}

// avoidSlowNode makes the next request go to another endpoint, because this one has not answered
// a request that was sent the time ago before now.
func (c *Client) avoidSlowNode(endpoint *url.URL, endpoints *rotation, position uint64, ago time.Duration) {
	endpoints.skipEndpoint(position)
	c.noteOutcome(endpoint, time.Now().Add(-ago), nil, &NoAnswerError{Endpoint: endpoint.Host, Err: context.DeadlineExceeded})
}

// needsFreshData reports whether the call reads current data and sets no limit for their age.
// Then the client itself avoids nodes with old data.
func (k *call) needsFreshData() bool {
	for _, name := range []string{paramMaxStale, paramConsistency, "at", "at_revision"} {
		if k.query.Has(name) {
			return false
		}
	}
	return k.method == http.MethodGet && apipath.IsNamespaced(k.path) || k.path == wire.PathLookup
}

// isOutdated reports whether an answer comes from data that are so old that another node
// should be asked.
func (c *Client) isOutdated(endpoint *url.URL, header http.Header) bool {
	return isBlank(header) || isStale(header) && c.endpoints.list.otherWorks(endpoint)
}

// decodeAnswer decodes the answer to a call, and checks that it belongs to the call.
func (k *call) decodeAnswer(endpoint *url.URL, body []byte, out any) error {
	if err := decodeJSON(endpoint.Host, body, out); err != nil {
		return err
	}
	if k.check != nil && !k.check() {
		return &NoAnswerError{Endpoint: endpoint.Host, Err: errOtherAnswer}
	}
	return nil
}

// failedTries collects the errors of several tries and keeps the most useful one: a problem
// that a node reports about the cluster is more useful than another node's silence.
type failedTries struct {
	reply reply
	err   error
	wait  time.Duration
	stale *reply // the newest answer of a node that has not heard of a leader for too long
}

func (t *failedTries) note(r reply, err error, retry Retry) {
	t.wait = max(retry.retryAfter(r.header), min(RetryAfter(err), retry.Max))
	if errors.Is(err, errStaleView) && !isBlank(r.header) &&
		(t.stale == nil || originOf(t.stale.header).Revision < originOf(r.header).Revision) {
		t.stale = &r
	}
	if t.err == nil || CodeOf(err) != "" || !errors.As(t.err, new(*wire.Problem)) {
		t.reply, t.err = r, err
	}
}

// result returns the result of all tries. err says why no further try is made; it is nil if
// the tries are used up.
func (t *failedTries) result(k call, out any, err error) (reply, error) {
	switch {
	case t.stale != nil:
		return *t.stale, k.decodeAnswer(t.stale.from, t.stale.body, out)
	case err != nil:
		return t.reply, t.withCause(err)
	}
	return t.reply, t.err
}

// withCause adds the kept error to err, which ended the tries.
func (t *failedTries) withCause(err error) error {
	if t.err == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", err, t.err)
}

const (
	userAgent = "rollcall-go"

	paramWait        = "wait_ms" // how long a long poll waits
	paramMinRevision = "min_revision"
	paramMaxStale    = "max_stale_ms"
	paramConsistency = "consistency"
	paramView        = "view"
)

// call is one request, without the endpoint that it is sent to.
type call struct {
	method string
	path   string // escaped
	query  url.Values
	header http.Header
	body   []byte
	media  string        // media type of the body; "" means JSON
	accept string        // media type of the answer; "" means JSON
	limit  time.Duration // how long one try may take; 0 means Config.RequestTimeout
	repeat bool          // repeating the request has the same effect as sending it once
	op     string        // the op on a session; "" if the call cannot be sent there
	about  string        // id of the lease or mailbox that op applies to
	to     recipient     // of the op send, which has no about
	fields []byte        // fields of the frame, as a JSON object; nil means those of body
	direct bool          // do not use the session
	check  func() bool   // reports whether the decoded answer belongs to the request; nil means that it does

	endpoints  *rotation // where retryCall sends it; nil means Client.endpoints
	afterClose bool      // the request gives a lease back, so it may be sent after Close too
	once       bool      // make one try, over HTTP, because the caller paces the retries

	quotaIsFinal bool // the call is not repeated after CodeQuotaExceeded

	// background is the longest time for which the node may delay this heartbeat; limit and patience
	// include it. 0 means that the node must not delay it.
	background time.Duration

	// remake makes the body for a further try, or returns why there must be none. nil means
	// that the body stays the same.
	remake func() ([]byte, error)

	// unsure is set to true when a try has failed that may have taken effect. It can be
	// nil.
	unsure *bool

	// patience is how long the endpoint may take before the next request goes to another
	// one. Then slow is called, but the answer is still accepted until limit. 0 means that
	// nothing happens before limit.
	patience time.Duration
	slow     func(endpoint string)
	place    *place // set with patience: where the try waits if a gate queues it

	// useBy is when the caller gives up, if it is not zero. A gate that has queued the call fails it
	// with errBacklog when too little of that time is left. For an ordinary call, admit defaults it to
	// the context's deadline.
	useBy time.Time
}

// reply is an answer. Parts of it can be set even if there was an error.
type reply struct {
	from   *url.URL // the endpoint
	link   *link    // nil if the answer came over HTTP
	header http.Header
	body   []byte
	sent   instant       // just before the request was sent
	rtt    time.Duration // without the wait of a background heartbeat
}

// tryNode sends a call to one endpoint, once. The error is a *wire.Problem, a *StatusError,
// a *NoAnswerError or the cause of ctx's end.
func (c *Client) tryNode(ctx context.Context, endpoint *url.URL, k call) (_ reply, err error) {
	supervised, release := c.superviseCall(ctx, endpoint, k)
	defer release()

	over, gate := c.http, c.gates[endpoint]
	if k.mayWait() {
		over, gate = c.waiting, nil
	}
	slot, err := c.admit(supervised, gate, endpoint.Host, &k, 1)
	if err != nil {
		return reply{}, err
	}
	defer func() { slot.release(err) }()

	bounded, progress, cancel := c.limitTry(supervised, endpoint, &k)
	defer cancel()
	req, err := c.newRequest(bounded, endpoint, k)
	if err != nil {
		return reply{}, err
	}
	progress.limitPage(req.Header)

	r := reply{from: endpoint, sent: c.clock.now()}
	status, err := c.roundTrip(over, req, &r, progress)
	r.rtt = time.Since(r.sent.at)
	r.rtt -= k.waited(r)
	switch {
	case ctx.Err() != nil && err != nil:
		return r, context.Cause(ctx)
	case err != nil:
		err = &NoAnswerError{Endpoint: endpoint.Host, Err: err}
	case status/100 != 2:
		err = c.problemOf(endpoint, status, r)
	}
	if err != nil || !k.query.Has(paramWait) {
		c.meter.addTry(r.rtt, isFailure(err)) // the time that a long poll waited is not a round trip
	}
	c.noteOutcome(endpoint, r.sent.at, r.header, err)
	return r, err
}

// superviseCall has the client check the node if it leaves a call unanswered. If the node
// is found not to work while another one does, a call that can be repeated is cancelled, so
// that it can go to the other node.
func (c *Client) superviseCall(ctx context.Context, endpoint *url.URL, k call) (context.Context, func()) {
	if c.endpoints.list.hasOneNode() {
		return ctx, func() {}
	}
	poll := k.query.Has(paramWait)
	release := func() {}
	if k.repeat && k.patience == 0 { // else limitPatience sends it to another node, and a late answer counts
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		leave := c.openAt(endpoint, &openRequest{cancel: cancel, needsLeader: poll, longPoll: poll})
		release = func() { leave(); cancel(nil) }
	}
	if k.mayWait() {
		unmonitor := c.monitorForFailover(endpoint)
		return ctx, func() { unmonitor(); release() }
	}
	doubt := time.AfterFunc(slowAfter+k.background, func() { c.checkIfQuiet(endpoint, slowAfter) })
	return ctx, func() { doubt.Stop(); release() }
}

// mayWait reports whether the call asks the node to wait before it answers.
func (k *call) mayWait() bool { return k.query.Has(paramWait) || k.query.Has(paramMinRevision) }

// roundTrip sends a request and reads the whole answer, so that the connection can be
// reused.
func (c *Client) roundTrip(over *http.Client, req *http.Request, r *reply, p *progress) (int, error) {
	res, err := over.Do(req)
	if err != nil {
		return 0, failureCause(req.Context(), withoutURL(err))
	}
	defer res.Body.Close()
	r.header = res.Header
	r.body, err = p.readAll(io.LimitReader(res.Body, c.config.MaxAnswer+1))
	if err == nil && int64(len(r.body)) > c.config.MaxAnswer {
		err = ErrAnswerTooLarge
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
func (c *Client) limitOf(k call) time.Duration {
	if k.limit > 0 {
		return k.limit
	}
	if !k.query.Has(paramWait) {
		return c.config.RequestTimeout
	}
	wait, _ := strconv.ParseInt(k.query.Get(paramWait), 10, 32)
	return c.config.RequestTimeout + time.Duration(max(wait, 0))*time.Millisecond
}

func (c *Client) newRequest(ctx context.Context, endpoint *url.URL, k call) (*http.Request, error) {
	target := endpoint.String() + k.path
	if query := c.withNamespace(k.path, k.query); len(query) > 0 {
		target += "?" + strings.ReplaceAll(query.Encode(), "+", "%20") // in a name, nodes read + as a plus
	}
	var body io.Reader
	if k.body != nil {
		body = bytes.NewReader(k.body)
	}
	req, err := http.NewRequestWithContext(ctx, k.method, target, body)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	maps.Copy(req.Header, k.header)
	req.Header.Set("User-Agent", userAgent)
	req.Header.Set("Accept", cmp.Or(k.accept, wire.TypeJSON))
	if k.body != nil {
		req.Header.Set("Content-Type", cmp.Or(k.media, wire.TypeJSON))
	}
	if k.background > 0 {
		req.Header.Set(wire.HeaderBackground, "true")
	}
	if err := c.tickets.await(ctx); err != nil {
		return nil, err
	}
	c.credentials.current().authorize(req.Header)
	return req, nil
}

// withNamespace adds the client's namespace to a query, if the path belongs to a namespace
// and the query names none.
func (c *Client) withNamespace(path string, query url.Values) url.Values {
	if c.config.Namespace == "" || query.Has("ns") || !apipath.IsNamespaced(path) {
		return query
	}
	with := url.Values{"ns": {c.config.Namespace}}
	maps.Copy(with, query)
	return with
}

// decodeJSON decodes an answer. If it is not the expected JSON, the answer does not come
// from a rollcall node.
func decodeJSON(end string, body []byte, out any) error {
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(body, out); err != nil {
		return &NoAnswerError{Endpoint: end, Err: fmt.Errorf("the response does not come from a rollcall node: %w", err)}
	}
	return nil
}

// isFailure reports whether a try failed because of the node: it gave no answer, or one
// that another node, or the same node later, would not give.
func isFailure(err error) bool {
	if err == nil {
		return false
	}
	p, ok := errors.AsType[*wire.Problem](err)
	return !ok || p.Retryable || p.Status/100 != 4 || isLockedOut(err) || p.Code == wire.CodeNotFound
}

const (
	headerKey       = "Idempotency-Key"
	headerIfNone    = "If-None-Match"
	stateDraining   = "draining"
	anythingPresent = "*"
)
