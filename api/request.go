package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// request is an HTTP request that a handler answers, with the memory that it needs.
// The memory is reused once the answer is sent.
type request struct {
	http   *http.Request
	writer http.ResponseWriter
	header http.Header // of the answer
	route  *endpoint
	start  time.Time

	caller  caller
	refused bool // the caller was not admitted, so the answer says nothing of the replica

	ns      string
	param   string             // {id} in the path, unescaped and checked
	message registry.MessageID // {msg} in the path
	query   query

	body  []byte // valid until the answer is sent
	taken int64  // bytes reserved in Server.bodies
	media media  // of body

	reading reading
	scratch []byte // for JSON that append functions write
	page    *page  // the shared page that the answer is sent from
}

// waitSlack is how much longer than its wait a long poll may take, to read the request
// and to send the answer.
const waitSlack = 30 * time.Second

// firstBody is how many bytes are reserved for a body before any of it has come.
const firstBody = 512

// maxKept is the largest buffer, in bytes, that is kept for the next request.
const maxKept = 64 << 10

var requests = sync.Pool{New: func() any { return new(request) }}

// release gives the request back to the pool. Only its buffers are kept.
func (r *request) release() {
	body, scratch := r.body[:0], r.scratch[:0]
	if cap(body) > maxKept {
		body = nil
	}
	if cap(scratch) > maxKept {
		scratch = nil
	}
	*r = request{body: body, scratch: scratch}
	requests.Put(r)
}

// answer is the result of a handler. It has one of: a body, which is encoded as Accept
// asks; raw bytes; or stream, which writes the answer itself.
type answer struct {
	status int
	body   any
	raw    []byte
	media  string // of raw; JSON when empty
	stream func(http.ResponseWriter)
}

// takeURL reads the path and the query, and checks them against the row of the route.
func (r *request) takeURL(in escaped) (err error) {
	if err := r.takePath(in); err != nil {
		return err
	}
	if r.query, err = parseQuery(r.http.URL.RawQuery, r.route.Query); err != nil {
		return err
	}
	r.ns, err = r.query.namespace()
	return err
}

// takeBody reads the body, and checks it against the row of the route.
func (r *request) takeBody(limits Limits, room *bodies) error {
	if r.route.Body == noBody {
		return nil
	}
	if err := r.readBody(limits.MaxBody, room); err != nil {
		return err
	}
	if err := r.checkMedia(); err != nil || r.route.Body != emptyBody || len(r.body) == 0 {
		return err
	}
	f, err := r.fields()
	if err != nil {
		return err
	}
	return f.done()
}

// checkMedia checks that the route takes bodies of this Content-Type.
func (r *request) checkMedia() error {
	if len(r.body) == 0 && r.route.Body != requiredBody {
		return nil // curl -d '' sends a Content-Type without a body
	}
	if len(r.body) == 0 && r.http.Header.Get("Content-Type") == "" {
		return invalid(fieldBody, "the body is missing")
	}
	if coding := r.http.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return wire.NewProblem(wire.CodeUnsupportedMediaType, "the Content-Encoding "+quote(coding)+" is not supported")
	}
	given := r.http.Header.Get("Content-Type")
	r.media = mediaOf(given)
	if r.media == mediaNone || r.media == mediaBeats && !r.route.Beats {
		return wire.NewProblem(wire.CodeUnsupportedMediaType,
			"the Content-Type "+quote(given)+" is not supported: want "+r.route.mediaTypes())
	}
	return nil
}

// readBody reads the body. It stops when the body is larger than limit, and does not
// begin when Content-Length says so or when the node has no room for it. Memory is
// reserved as the body arrives, so that silent connections hold little.
func (r *request) readBody(limit int64, room *bodies) error {
	if r.http.ContentLength > limit {
		return tooLarge(limit, "--max-body")
	}
	if err := room.fits(r.http.ContentLength, r.route.Renews); err != nil {
		return err
	}
	whole := limit + 1
	if r.http.ContentLength >= 0 {
		whole = r.http.ContentLength + 1
	}
	if err := r.growBody(room, min(firstBody, whole)); err != nil {
		return err
	}
	for {
		n, err := r.http.Body.Read(r.body[len(r.body):r.taken])
		r.body = r.body[:len(r.body)+n]
		switch {
		case int64(len(r.body)) > limit:
			return tooLarge(limit, "--max-body")
		case err == io.EOF:
			return nil
		case err != nil:
			return unreadableBody(err)
		case int64(len(r.body)) == r.taken:
			if err := r.growBody(room, min(8*r.taken, whole)); err != nil {
				return err
			}
		}
	}
}

// growBody reserves n bytes in all for the body, and allocates them.
func (r *request) growBody(room *bodies, n int64) error {
	tenant, pool := r.caller.tenant(), room.shared(r.route.Renews)
	if err := room.shares.Grow(tenant, pool, r.taken, n-r.taken); err != nil {
		return err
	}
	if err := room.reserve(n-r.taken, r.route.Renews); err != nil {
		room.shares.Release(tenant, pool, n-r.taken)
		return err
	}
	r.taken = n
	r.body = slices.Grow(r.body, int(n)-len(r.body))
	return nil
}

func tooLarge(limit int64, source string) *wire.Problem {
	p := wire.NewProblem(wire.CodeTooLarge, sprintf("the body is larger than %d bytes (%s)", []any{limit, source}))
	p.LimitBytes = limit
	return p
}

func unreadableBody(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	return invalid(fieldBody, "the body could not be read to its end: %v", err)
}

// headerOnce returns a header that may be given only once, with at most so many bytes
// of printable ASCII.
func (r *request) headerOnce(name string, most int) (string, error) {
	given := r.http.Header.Values(name)
	if len(given) == 0 {
		return "", nil
	}
	if len(given) > 1 || !isPrintable(given[0], most) {
		return "", invalid(name, "%s: want it once, with 1 to %d visible ASCII characters", name, most)
	}
	return given[0], nil
}

// extendDeadlines moves the deadlines of the connection, which package http sets for
// short requests, so that this one can wait.
func (r *request) extendDeadlines(wait time.Duration) {
	end := r.start.Add(wait + waitSlack)
	c := http.NewResponseController(r.writer)
	_ = c.SetReadDeadline(end) // not every ResponseWriter has deadlines
	_ = c.SetWriteDeadline(end)
}

// media is the encoding of a body.
type media uint8

const (
	mediaNone media = iota
	mediaJSON
	mediaCBOR
	mediaBeats // application/vnd.rollcall.beats
)

// mediaOf returns the encoding that a Content-Type names, mediaNone for one that this
// server does not read.
func mediaOf(contentType string) media {
	if contentType == wire.TypeJSON {
		return mediaJSON
	}
	base, params, err := mime.ParseMediaType(contentType)
	if err != nil {
		return mediaNone
	}
	if charset, ok := params["charset"]; ok && !strings.EqualFold(charset, "utf-8") {
		return mediaNone
	}
	switch base {
	case wire.TypeJSON:
		return mediaJSON
	case wire.TypeCBOR:
		return mediaCBOR
	case wire.TypeBeats:
		return mediaBeats
	}
	return mediaNone
}

// wantsCBOR tells whether an Accept header prefers CBOR to JSON. With equal weights the
// first one counts.
func wantsCBOR(accept []string) bool {
	if len(accept) == 0 || len(accept) == 1 && (accept[0] == "*/*" || accept[0] == wire.TypeJSON) {
		return false
	}
	return preferred(accept, wire.TypeCBOR, wire.TypeJSON) == wire.TypeCBOR
}

// preferred returns the type to which an Accept header gives the greatest weight, the
// first one of equals, "" when it names none of them.
func preferred(accept []string, types ...string) (best string) {
	var most float64
	for _, line := range accept {
		for item := range strings.SplitSeq(line, ",") {
			base, params, err := mime.ParseMediaType(item)
			if err != nil || !slices.Contains(types, base) {
				continue
			}
			if q := qualityOf(params); q > most {
				best, most = base, q
			}
		}
	}
	return best
}

func qualityOf(params map[string]string) float64 {
	text, ok := params["q"]
	if !ok {
		return 1
	}
	q, err := strconv.ParseFloat(text, 64)
	if err != nil || q > 1 {
		return 0
	}
	return q
}

// How many bytes the bodies of all requests under way may take together. A request that
// finds no room is refused before its body is read.
const (
	roomForBodies = 64 << 20
	roomForOthers = 16 << 20 // the part for requests that renew no lease: as much as may wait to be proposed
)

// bodies bounds the memory for the bodies of requests. Heartbeats may use all of it and
// other requests a part, so that a flood of large requests cannot keep the node from
// renewing leases.
type bodies struct {
	room, forOthers int64
	shares          *tenancy.Ledger

	mu     sync.Mutex // guards what follows
	held   int64      // bytes of all bodies
	others int64      // bytes of those that renew no lease
}

// newBodies returns the bound for a server whose largest body has so many bytes. Either
// kind has room for at least one.
func newBodies(largest int64) *bodies {
	return &bodies{room: max(roomForBodies, 4*largest), forOthers: max(roomForOthers, 2*largest)}
}

// fits returns ErrOverloaded when there is no room for a body of n bytes.
func (b *bodies) fits(n int64, renews bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.whyFull(n, renews)
}

// reserve reserves n bytes until release, or returns ErrOverloaded.
func (b *bodies) reserve(n int64, renews bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.whyFull(n, renews); err != nil {
		return err
	}
	b.count(n, renews)
	return nil
}

// whyFull returns ErrOverloaded when n more bytes do not fit. The caller holds the lock.
func (b *bodies) whyFull(n int64, renews bool) error {
	if b.held+n > b.room || !renews && b.others+n > b.forOthers {
		return fmt.Errorf("%w: this node reads and answers as many bodies as it has room for", ErrOverloaded)
	}
	return nil
}

// shared returns the pool in which a body counts for its tenant. The two add up to b.room.
func (b *bodies) shared(renews bool) tenancy.Pool {
	if renews {
		return tenancy.Pool{Name: "bytes of heartbeat bodies", Size: b.room - b.forOthers}
	}
	return tenancy.Pool{Name: "bytes of request bodies", Size: b.forOthers}
}

func (b *bodies) release(tenant tenancy.Tenant, n int64, renews bool) {
	b.shares.Release(tenant, b.shared(renews), n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(-n, renews)
}

func (b *bodies) count(n int64, renews bool) {
	b.held += n
	if !renews {
		b.others += n
	}
}

// fields returns the members of the body. No body is an empty object where the
// route allows it.
func (r *request) fields() (*fields, error) {
	if r.route.Body == requiredBody {
		return requiredFields(r.body, r.media)
	}
	return optionalFields(r.body, r.media)
}

// messageFields is fields for a body that has a message in it: its values may be nested
// more deeply.
func (r *request) messageFields() (*fields, error) {
	v, err := decodeDeep(r.body, r.media)
	return fieldsOf(v), err
}
