package exchange

import (
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
)

// Response is the result of a handler. It has one of: Body, which is encoded as Accept
// asks; Raw bytes; or Stream, which writes the answer itself.
type Response struct {
	Status int
	Body   any
	Raw    []byte
	Media  string // of Raw; JSON when empty
	Shared any    // a comparable value that stands for Raw, if other responses are sent from it, too
	Stream func(http.ResponseWriter)
}

// OK returns a 200 response with a body.
func OK(body any) Response { return Response{Status: http.StatusOK, Body: body} }

// Header values that many answers share.
var (
	TypeJSON    = []string{wire.TypeJSON}
	TypeCBOR    = []string{wire.TypeCBOR}
	TypeProblem = []string{wire.TypeProblem}
	VaryAccept  = []string{"Accept"}
	noCache     = []string{"no-cache"}
	oneSecond   = []string{"1"}
)

// SmallBody is the size in bytes below which package http sets Content-Length itself.
const SmallBody = 2048

// Encode encodes the body of a response, counts it against the caller's budget, for which it may
// wait, and sets its Content-Type.
func (r *Request) Encode(a *Response) error {
	if a.Stream != nil { // it writes its headers, and counts its bytes, itself
		r.hold.Release()
		return nil
	}
	media, contentType := codec.JSON, TypeJSON
	switch {
	case a.Body == nil && a.Media != "":
		contentType = []string{a.Media}
	case a.Body != nil && r.WantsCBOR():
		media, contentType = codec.CBOR, TypeCBOR
	}
	r.Header["Content-Type"] = contentType
	var err error
	switch {
	case a.Body != nil:
		r.encoded, err = ops.EncodeBody(r.HTTP.Context(), r.replyHold(), a.Body, media)
		a.Body, a.Raw = nil, r.encoded.Head
	case len(a.Raw) > budget.Small:
		err = r.replyHold().Settle(r.HTTP.Context(), len(a.Raw), a.Shared)
		if err == nil && a.Shared != nil {
			err = r.countStream()
		}
	default:
		r.hold.Release()
	}
	return err
}

// countStream charges the memory of an HTTP/2 stream to the caller. A shared response counts only
// once, although one connection can leave it unread on hundreds of streams.
func (r *Request) countStream() error {
	if r.HTTP.ProtoMajor != 2 {
		return nil
	}
	r.stream = r.service.Budgets.Streams.For(r.Payer())
	return r.stream.Settle(r.HTTP.Context(), budget.Stream, nil)
}

func (r *Request) replyHold() *budget.Hold { return r.holdIn(r.service.Budgets.Replies) }

// Write writes an encoded answer. Errors of Write are ignored: they mean that the
// client is gone.
func (r *Request) Write(a Response, isRead bool) {
	w, h := r.Writer, r.Header
	if isRead && h["Vary"] == nil {
		h["Vary"] = VaryAccept
	}
	if isRead && h["Cache-Control"] == nil {
		h["Cache-Control"] = noCache
	}
	if a.Stream != nil {
		a.Stream(w)
		return
	}
	if a.Status == http.StatusNotModified {
		w.WriteHeader(a.Status)
		return
	}
	r.encoded.Head = a.Raw
	r.writeCounted(a.Status, &r.encoded)
}

// writeCounted writes the body that the hold of the request counts.
func (r *Request) writeCounted(status int, body *codec.Encoded) {
	r.ReleaseBody() // a client that does not read must not keep the bodies of others out
	if r.hold.IsEmpty() && !body.IsLarge() {
		WriteBody(r.Writer, status, body.Head)
		return
	}
	w := r.newProgressWriter()
	defer w.finish()
	if !body.IsLarge() {
		r.Header.Set("Content-Length", strconv.Itoa(len(body.Head)))
	}
	r.Writer.WriteHeader(status)
	write := func(piece []byte) error { return r.hold.Write(w, piece) }
	if r.HTTP.Method != http.MethodHead && write(body.Head) == nil && body.WriteRest(write) != nil {
		panic(http.ErrAbortHandler) // so that the client cannot mistake the body for a whole one
	}
}

// WriteBody writes the status and a whole body.
func WriteBody(w http.ResponseWriter, status int, body []byte) {
	if len(body) >= SmallBody {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	if status != http.StatusOK {
		w.WriteHeader(status)
	}
	w.Write(body)
}

// bearerChallenge returns the WWW-Authenticate header of a 401 (RFC 6750 section 3).
func bearerChallenge(reason string) string {
	if reason == wire.ReasonNoToken {
		return `Bearer realm="rollcall"`
	}
	return `Bearer realm="rollcall", error="invalid_token"`
}

// Identify describes a request that has failed. requestID may be empty.
func Identify(r *http.Request, requestID string) problem.Request {
	return problem.Request{
		RequestID: requestID, Method: r.Method, Path: r.URL.EscapedPath(), Trace: trace.Of(r), ClientGone: r.Context().Err() != nil,
	}
}

// WriteProblem writes a problem, in JSON whatever Accept asks for.
func WriteProblem(log *slog.Logger, w http.ResponseWriter, p *wire.Problem) {
	describeProblem(w.Header(), p)
	WriteBody(w, p.Status, problem.Encode(log, p))
}

// WriteProblem is the function of this name for a request that has a route, and so a budget.
func (r *Request) WriteProblem(p *wire.Problem) {
	r.hold.Release()
	r.encoded = codec.Encoded{}
	delete(r.Header, "Etag")
	delete(r.Header, "Content-Encoding")
	describeProblem(r.Header, p)
	if r.service.ClosesConnection(p, r.HTTP.Host) {
		r.Header.Set("Connection", "close") // on HTTP/2, package http sends GOAWAY instead
	}
	body := ops.EncodeProblem(r.replyHold(), p, func(p *wire.Problem) []byte { return problem.Encode(r.service.Log, p) })
	r.writeCounted(p.Status, &codec.Encoded{Head: body})
}

func describeProblem(h http.Header, p *wire.Problem) {
	h["Content-Type"] = TypeProblem
	if p.Retryable && h["Retry-After"] == nil {
		h["Retry-After"] = oneSecond
	}
	if p.Code == wire.CodeUnauthenticated {
		h.Set("WWW-Authenticate", bearerChallenge(p.Reason))
	}
}

// DescribeRefusal sets the headers of a problem that its code does not determine.
func (r *Request) DescribeRefusal(err error) {
	if limited, ok := errors.AsType[*problem.RateLimitError](err); ok {
		seconds := max(1, (limited.Wait+time.Second-1)/time.Second)
		r.Header.Set("Retry-After", strconv.FormatInt(int64(seconds), 10))
	}
	// To keep a connection, package http reads the body before it answers. That is cheaper
	// than a new handshake only for a small one.
	if length := r.HTTP.ContentLength; r.Refused && r.HTTP.ProtoMajor == 1 && (length < 0 || length > SmallBody) {
		r.Header.Set("Connection", "close")
	}
}

// IsUnchanged sets the ETag of the response, and reports whether If-None-Match names it.
func (r *Request) IsUnchanged(tag string) bool {
	r.Header["Etag"] = []string{tag}
	return params.Matches(r.HTTP.Header["If-None-Match"], tag)
}

// WantsCBOR reports whether the client prefers CBOR to JSON.
func (r *Request) WantsCBOR() bool { return codec.WantsCBOR(r.HTTP.Header["Accept"]) }

// GrantStatus returns the status of the answer to a registration: 201 when the id was not
// alive before.
func GrantStatus(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

// SentStatus returns the status of the response to a message, and its Location header: 201 with
// the URL of the message, or 200 and "" for a duplicate.
func SentStatus(ns, mailbox string, sent *wire.Sent) (status int, location string) {
	if sent.Duplicate {
		return http.StatusOK, ""
	}
	return http.StatusCreated, Location(wire.PathMailboxes+"/"+url.PathEscape(mailbox)+"/messages/"+sent.ID, ns)
}

// Location returns the Location header for a path in a namespace.
func Location(path, ns string) string { return path + "?" + params.NS + "=" + url.QueryEscape(ns) }
