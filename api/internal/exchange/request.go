// Package exchange holds one HTTP request and its response: the body, the freshness of a
// read, and content negotiation.
package exchange

import (
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/pagecache"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/mail"
)

// Request is an HTTP request that a handler answers, with the memory that it needs.
// The memory is reused once the answer is sent.
type Request struct {
	HTTP     *http.Request
	Writer   http.ResponseWriter
	Header   http.Header // of the answer
	Start    time.Time
	service  *ops.Service
	extended bool // by ExtendDeadlines

	Caller  access.Caller
	Refused bool // the caller was not admitted, so the answer says nothing of the replica

	NS      string
	ID      string         // {id} in the path, unescaped and checked
	Message mail.MessageID // {msg} in the path
	Signal  string         // {signal} in the path, as it was sent
	Query   params.Query

	Body   []byte      // valid until the answer is sent
	taken  int64       // bytes reserved in bodies
	bodies *Bodies     // nil unless the body was read
	renews bool        // the body counts as a heartbeat in bodies
	Media  codec.Media // of Body

	Reading   reading
	Scratch   []byte          // for JSON that append functions write
	Page      *pagecache.Page // the shared page that the answer is sent from
	OnRelease func()          // is called when the response has been sent; may be nil
	hold      budget.Hold     // of the response
	stream    budget.Hold     // see countStream
	encoded   codec.Encoded   // its body
}

// WaitSlack is how much longer than its wait a long poll may take, to read the request
// and to send the answer.
const WaitSlack = 30 * time.Second

// MaxKept is the largest buffer, in bytes, that is kept for the next request.
const MaxKept = 64 << 10

var requests = sync.Pool{New: func() any { return new(Request) }}

// NewRequest returns a request from the pool. The caller releases it.
func NewRequest(s *ops.Service, w http.ResponseWriter, hr *http.Request) *Request {
	r := requests.Get().(*Request)
	r.service, r.HTTP, r.Writer, r.Header, r.Start = s, hr, w, w.Header(), time.Now()
	r.Caller.Trace = trace.Of(hr)
	return r
}

// Logger returns the node's logger with the trace of the request.
func (r *Request) Logger() *slog.Logger { return r.Caller.Trace.Logger(r.service.Log) }

// Release frees what the request has reserved, and returns it to the pool. Only its
// buffers are kept.
func (r *Request) Release() {
	if r.OnRelease != nil {
		r.OnRelease()
	}
	r.hold.Release()
	r.stream.Release()
	r.Page.Release()
	r.ReleaseBody()
	body, scratch := r.Body, r.Scratch[:0]
	if cap(scratch) > MaxKept {
		scratch = nil
	}
	*r = Request{Body: body, Scratch: scratch}
	requests.Put(r)
}

// Reserve waits until the caller may have a list built. A handler calls it after its last long
// wait, unless its route does. Encode then counts the size that the response turned out to have.
func (r *Request) Reserve() error { return r.ListHold().Reserve(r.HTTP.Context(), budget.Page) }

// ListHold returns the hold of the response, in the budget of lists.
func (r *Request) ListHold() *budget.Hold { return r.holdIn(r.service.Budgets.Lists) }

// holdIn returns the hold of the response, which is in b unless it has something already.
func (r *Request) holdIn(b *budget.Budget) *budget.Hold {
	if r.hold.IsEmpty() {
		r.hold = b.For(r.Payer())
	}
	return &r.hold
}

// Payer returns the caller whose budgets the response counts against.
func (r *Request) Payer() budget.Caller {
	if r.Caller.Token != nil {
		return r.Caller.Payer()
	}
	return r.AuditedCaller().Payer()
}

// HeaderOnce returns a header that may be given only once, with at most so many bytes
// of printable ASCII.
func (r *Request) HeaderOnce(name string, most int) (string, error) {
	given := r.HTTP.Header.Values(name)
	if len(given) == 0 {
		return "", nil
	}
	if len(given) > 1 || !params.IsPrintable(given[0], most) {
		return "", problem.Invalid(name, "%s: want a single header with 1 to %d visible ASCII characters", name, most)
	}
	return given[0], nil
}

// ExtendDeadlines moves the deadlines of the connection, which package http sets for
// short requests, so that this one can wait.
func (r *Request) ExtendDeadlines(wait time.Duration) {
	r.extended = true
	end := r.Start.Add(wait + WaitSlack)
	c := http.NewResponseController(r.Writer)
	_ = c.SetReadDeadline(end) // not every ResponseWriter has deadlines
	_ = c.SetWriteDeadline(end)
}

// Audit writes the action of a request to the audit log. err is its result, and attrs are
// pairs of keys and values.
func (r *Request) Audit(action string, err error, attrs ...any) {
	r.service.Access.AuditAction(r.AuditedCaller(), action, err, append(attrs, "request_id", r.Header.Get(wire.HeaderRequestID))...)
}

// AuditedCaller returns the caller with its address, which r.Caller lacks in mode Open.
func (r *Request) AuditedCaller() access.Caller {
	who := r.Caller
	who.Address = access.ClientAddress(r.HTTP.RemoteAddr)
	return who
}

// Source returns the address that the request comes from, as its proxies tell it.
func (r *Request) Source() netip.Addr { return origin.SourceOf(r.HTTP) }

// RequestIDs makes ids for requests that have none: a random prefix for the process,
// and a counter.
type RequestIDs struct {
	process string
	last    atomic.Uint64
}

// NewRequestIDs returns a source of ids with a new prefix.
func NewRequestIDs() *RequestIDs {
	var b [8]byte
	rand.Read(b[:]) // never fails: it ends the process instead
	return &RequestIDs{process: hex.EncodeToString(b[:]) + "-"}
}

// Of returns the X-Request-Id of a request if it is short printable ASCII, otherwise
// a new id.
func (ids *RequestIDs) Of(r *http.Request) string {
	if given := r.Header[wire.HeaderRequestID]; len(given) > 0 && params.IsPrintable(given[0], wire.MaxRequestID) {
		return given[0]
	}
	return ids.NewID()
}

// NewID returns a new id.
func (ids *RequestIDs) NewID() string {
	var b [40]byte
	return string(ids.AppendNext(b[:0]))
}

// AppendNext appends a new id.
func (ids *RequestIDs) AppendNext(dst []byte) []byte {
	return strconv.AppendUint(append(dst, ids.process...), ids.last.Add(1), 36)
}
