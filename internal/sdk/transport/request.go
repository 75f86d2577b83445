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
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

// Send sends a call to one endpoint after another, until one gives a definite answer
// or the tries are used up.
func (c *Client) Send(ctx context.Context, k Call, out any) (Reply, error) {
	var failed FailedTries
	for n := range c.Retry.Tries {
		err := backoff.Wait(ctx, max(c.Retry.PauseBefore(n), failed.Wait))
		if err == nil && n > 0 && k.Remake != nil {
			k.Body, err = k.Remake()
		}
		if err != nil {
			return failed.result(k, out, err)
		}

		k.Direct = k.Direct || n > 0 || k.Once
		if failed.stale != nil && !k.Query.Has(ParamWait) {
			k.Limit = min(c.limitOf(k), checkLimit) // there is an answer already, if an old one
		}
		token := c.Credentials.token.Load()
		r, err := c.tryNextNode(ctx, cmp.Or(k.Endpoints, c.Endpoints), k, out)
		if err == nil {
			return r, nil
		}
		if k.Unsure != nil && !wasRefused(err) {
			*k.Unsure = true
		}
		if ctx.Err() != nil && CodeOf(err) == "" {
			return failed.result(k, out, context.Cause(ctx))
		}
		failed.Note(r, err, c.Retry)
		if c.Credentials.WasReplaced(token, err) {
			continue
		}
		if k.Once || !IsRetryable(err) || !k.Repeat && !hadNoEffect(err) || k.QuotaIsFinal && CodeOf(err) == wire.CodeQuotaExceeded {
			break
		}
	}
	return failed.result(k, out, nil)
}

var errOtherAnswer = errors.New("the response does not belong to the request")

// tryNextNode sends a call over the session, or else to the current endpoint of the
// rotation, and decodes the answer. If the endpoint gave none, the next call goes to another
// one.
func (c *Client) tryNextNode(ctx context.Context, endpoints *Rotation, k Call, out any) (Reply, error) {
	if l := c.linkFor(ctx, &k); l != nil {
		return l.ask(ctx, endpoints, k, out)
	}
	defer k.takeBackground(c.delayed)()

	n, position := endpoints.Current()
	defer n.limitPatience(&k, func(waited time.Duration) {
		endpoints.Skip(position)
		n.NoteOutcome(time.Now().Add(-waited), nil, noAnswer(n.Host, context.DeadlineExceeded))
	})()

	r, err := n.try(ctx, k)
	if err == nil && k.needsFreshData() && n.isOutdated(r.Header) {
		err = errStaleView
	}
	if err == nil {
		err = k.decodeAnswer(r, out)
	}
	tried := r.from != nil || isSilence(err) // else the caller gave up while the call was queued
	if IsFailure(err) && tried && !errors.Is(err, c.KeepNode) {
		endpoints.Skip(position)
	}
	return r, err
}

// needsFreshData reports whether the call reads current data and sets no limit for their age.
// Then the client itself avoids nodes with old data.
func (k *Call) needsFreshData() bool {
	for _, name := range []string{ParamMaxStale, ParamConsistency, "at", "at_revision"} {
		if k.Query.Has(name) {
			return false
		}
	}
	return k.priority() == ForRead && apipath.IsNamespaced(k.Path)
}

// decodeAnswer decodes the answer to a call, and checks that it belongs to the call.
func (k *Call) decodeAnswer(r Reply, out any) error {
	if out != nil {
		if err := json.Unmarshal(r.Body, out); err != nil {
			return foreignAnswer(r.from.Host, err)
		}
	}
	if k.Check != nil && !k.Check() {
		return noAnswer(r.from.Host, errOtherAnswer)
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
	Limit  time.Duration // how long one try may take; 0 means Config.RequestTimeout
	Repeat bool          // repeating the request has the same effect as sending it once
	Op     string        // the op on a session; "" if the call cannot be sent there
	About  string        // the id that Op applies to
	To     Recipient     // of the op send, which has no About
	Fields []byte        // fields of the frame, as a JSON object; nil means those of Body
	Direct bool          // do not use the session
	Check  func() bool   // reports whether the decoded answer belongs to the request; nil means that it does

	Endpoints  *Rotation // where Send sends it; nil means Client.Endpoints
	AfterClose bool      // the request may be sent after the SDK client was closed
	Priority   Priority  // 0 means ForRead for a GET, else ForCall
	Once       bool      // make one try, over HTTP, because the caller paces the retries

	QuotaIsFinal bool // the call is not repeated after CodeQuotaExceeded

	// Unmonitored says that a call which waits causes no pings and no checks. If its node freezes, it
	// ends at its limit, or when another request finds that out.
	Unmonitored bool

	// Background is the longest time for which the node may delay this call; Limit and Patience
	// include it. 0 means that the node must not delay it.
	Background time.Duration

	// RTTMS is the round trip of the previous call, for wire.HeaderRTT; 0 reports none.
	RTTMS float64

	// Remake makes the body for a further try, or returns why there must be none. nil means
	// that the body stays the same.
	Remake func() ([]byte, error)

	// Unsure is set to true when a try has failed that may have taken effect. It can be
	// nil.
	Unsure *bool

	// Patience is how long the endpoint may take before the next request goes to another
	// one. Then slow is called, but the answer is still accepted until Limit. 0 means that
	// nothing happens before Limit.
	Patience time.Duration
	slow     func(endpoint string)
	place    *Place // set with Patience: where the try waits if a gate queues it

	// Hurry replaces Patience if it is shorter and not 0, unless a further try would only add to the
	// delay: while a TLS handshake with the node is pending, or a download fills the link.
	Hurry time.Duration

	// UseBy is when the caller gives up, if it is not zero. A gate that has queued the call fails it
	// with ErrBacklog when too little of that time is left. For an ordinary call, admit defaults it to
	// the context's deadline.
	UseBy time.Time
}

// Reply is an answer. Parts of it can be set even if there was an error.
type Reply struct {
	from   *Node
	status int   // 0 on a session
	Link   *Link // nil if the answer came over HTTP
	Header http.Header
	Body   []byte
	Sent   bootclock.Instant // just before the request was sent
	RTT    time.Duration     // without the wait of a background call
}

// try sends a call to the node, once. The error is a *wire.Problem, a *StatusError,
// a *NoAnswerError or the cause of ctx's end.
func (n *Node) try(ctx context.Context, k Call) (r Reply, err error) {
	supervised, release := n.superviseCall(ctx, &k)
	defer release()

	over, gate := n.client.http, n.gate
	if k.MayWait() {
		over, gate = n.client.waiting, nil
	}
	slot, err := n.admit(supervised, gate, &k, 1)
	if err != nil {
		return r, err
	}
	defer func() { slot.release(err) }()

	bounded, progress, cancel := n.limitTry(supervised, &k)
	defer cancel()
	switch r, err = n.roundTrip(bounded, over, &k, progress); {
	case r.from == nil: // nothing was sent
		return r, err
	case ctx.Err() != nil && err != nil:
		return r, context.Cause(ctx)
	case err == nil && r.status/100 != 2:
		err = n.problemOf(r)
	}
	n.record(&k, &r, err)
	return r, err
}

// record sets the round trip of a try that has ended, and notes what the try has shown about the node.
func (n *Node) record(k *Call, r *Reply, err error) {
	waited := k.waited(r.Body)
	r.RTT = max(time.Since(r.Sent.At)-waited, 0)
	if err != nil || !k.Query.Has(ParamWait) {
		n.client.Meter.AddTry(r.RTT, IsFailure(err)) // the time that a long poll waited is not a round trip
	}
	n.NoteOutcome(r.Sent.At, r.Header, err)
}

// superviseCall has the client check the node if it leaves a call unanswered. If the node
// is found not to work while another one does, a call that can be repeated is cancelled, so
// that it can go to the other node.
func (n *Node) superviseCall(ctx context.Context, k *Call) (context.Context, func()) {
	if n.client.HasOneNode() {
		return ctx, func() {}
	}
	poll := k.Query.Has(ParamWait)
	release := func() {}
	if k.Repeat && k.Patience == 0 { // else limitPatience sends it to another node, and a late answer counts
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		leave := n.supervise(&openRequest{cancel: cancel, needsLeader: poll, longPoll: poll && !k.Unmonitored})
		release = func() { leave(); cancel(nil) }
	}
	if k.MayWait() && k.Unmonitored {
		return ctx, release
	}
	if k.MayWait() {
		unmonitor := n.MonitorForFailover()
		return ctx, func() { unmonitor(); release() }
	}
	check := n.checkAfter(slowAfter + k.Background)
	return ctx, func() { check.Stop(); release() }
}

// MayWait reports whether the call asks the node to wait before it answers.
func (k *Call) MayWait() bool { return k.Query.Has(ParamWait) || k.Query.Has(ParamMinRevision) }

// roundTrip sends a call and reads the whole answer, so that the connection can be reused.
func (n *Node) roundTrip(ctx context.Context, over *http.Client, k *Call, p *progress) (Reply, error) {
	req, err := n.newRequest(ctx, k)
	if err != nil {
		return Reply{}, err
	}
	p.limitPage(req.Header)

	r := Reply{from: n, Sent: n.client.Clock.Now()}
	res, err := over.Do(req)
	if err != nil {
		return r, n.noAnswer(ctx, explainDial(err))
	}
	defer res.Body.Close()

	r.status, r.Header = res.StatusCode, res.Header
	if r.Body, err = p.readAll(io.LimitReader(res.Body, n.client.MaxAnswer+1), res.ContentLength); err != nil {
		return r, n.noAnswer(ctx, err)
	}
	if int64(len(r.Body)) > n.client.MaxAnswer {
		return r, n.noAnswer(ctx, ErrTooLarge)
	}
	return r, nil
}

// noAnswer returns why a request failed: the client's reason if the client ended it, else err.
func (n *Node) noAnswer(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); errors.Is(cause, errNodeSilent) || errors.Is(cause, errNodeStale) || errors.Is(cause, errStalled) {
		err = cause
	}
	return noAnswer(n.Host, err)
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

func (n *Node) newRequest(ctx context.Context, k *Call) (*http.Request, error) {
	c, target := n.client, n.String()+k.Path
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
	req.Header.Set("Accept", wire.TypeJSON)
	if k.Body != nil {
		req.Header.Set("Content-Type", cmp.Or(k.Media, wire.TypeJSON))
	}
	if k.Background > 0 {
		req.Header.Set(wire.HeaderBackground, "true")
	}
	if k.RTTMS > 0 && runtime.GOOS != "js" { // a node's CORS policy does not allow it
		req.Header.Set(wire.HeaderRTT, strconv.FormatFloat(k.RTTMS, 'f', -1, 64))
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

const (
	HeaderKey    = "Idempotency-Key"
	HeaderIfNone = "If-None-Match"
)

// Recipient names the mailbox, owner or service to which a message is sent.
type Recipient struct{ ID, Owner, Service string }

// errStalled ends a bulk read whose node has sent nothing for the time that a whole try may take.
var errStalled = fmt.Errorf("%w", context.DeadlineExceeded)

// progress follows the response to one try. A nil progress follows nothing.
type progress struct {
	node    *Node
	bulk    *transfer.Request // nil for an ordinary call
	silence time.Duration
	alarm   *time.Timer // cancels the try after silence; nil if the try has a deadline
}

// limitTry returns the context of one try. It ends after the call's limit, which for a bulk read
// starts over whenever bytes arrive.
func (n *Node) limitTry(ctx context.Context, k *Call) (context.Context, *progress, context.CancelFunc) {
	var p *progress
	limit := n.client.limitOf(*k)
	if k.Method == http.MethodGet {
		p = &progress{node: n, bulk: transfer.From(ctx), silence: limit}
	}
	if p == nil || p.bulk == nil || p.bulk.Deadline {
		ctx, cancel := context.WithTimeout(ctx, limit)
		return ctx, p, cancel
	}

	ctx, cancel := context.WithCancelCause(ctx)
	p.alarm = time.AfterFunc(limit, func() { cancel(errStalled) })
	return ctx, p, func() { p.alarm.Stop(); cancel(nil) }
}

// limitPage asks the node for a page of the size that the reader wants.
func (p *progress) limitPage(header http.Header) {
	if p != nil && p.bulk != nil && p.bulk.PageBytes > 0 {
		header.Set(wire.HeaderPageBytes, strconv.Itoa(p.bulk.PageBytes))
	}
}

// readAll reads the body of a response whose header has just arrived. length is -1 if it is unknown.
func (p *progress) readAll(body io.Reader, length int64) ([]byte, error) {
	if p == nil {
		return readSized(body, length)
	}

	responded := time.Now()
	p.restartAlarm()
	data, err := readSized(&transfer.Reader{From: body, OnProgress: func([]byte) {
		p.restartAlarm()
		p.node.noteArriving(responded)
	}}, length)

	if p.bulk != nil {
		p.bulk.Bytes, p.bulk.Responded = len(data), responded
	}
	return data, err
}

// maxPresized is the most memory, in bytes, that a response gets for the length that it announces.
const maxPresized = 4 << 20

// readSized is io.ReadAll, but does not copy a body whose length is known.
func readSized(body io.Reader, length int64) ([]byte, error) {
	if length < bytes.MinRead {
		return io.ReadAll(body)
	}

	data := bytes.NewBuffer(make([]byte, 0, min(length, maxPresized)+bytes.MinRead))
	_, err := data.ReadFrom(body)
	return data.Bytes(), err
}

func (p *progress) restartAlarm() {
	if p.alarm != nil {
		p.alarm.Reset(p.silence)
	}
}
