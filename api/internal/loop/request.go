package loop

import (
	"bytes"
	"strings"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
)

// hotKind is the kind of a request that Loop can answer.
type hotKind uint8

const (
	notHot          hotKind = iota
	hotHeartbeat            // POST /v1/leases/{id}/heartbeat
	hotRegistration         // PUT /v1/leases/{id}
	hotMessage              // POST /v1/mailboxes/{id}/messages
	hotKinds                // the number of kinds, notHot included
)

// hotForms has the text before and after the id in the request line of each kind.
var hotForms = [hotKinds]struct{ begin, end string }{
	hotHeartbeat:    {"POST " + wire.PathLeases + "/", "/heartbeat"},
	hotRegistration: {"PUT " + wire.PathLeases + "/", ""},
	hotMessage:      {"POST " + wire.PathMailboxes + "/", "/messages"},
}

// kindOf returns the kind of the request that data begins, or notHot. data may be shorter
// than the request line.
func kindOf(data []byte) hotKind {
	for kind := hotHeartbeat; kind < hotKinds; kind++ {
		begin := hotForms[kind].begin
		if n := min(len(data), len(begin)); string(data[:n]) == begin[:n] {
			return kind
		}
	}
	return notHot
}

// verdict says what a loop does with the bytes that it has read.
type verdict uint8

const (
	partial verdict = iota // read more: they begin a hot request
	hot                    // answer them: they have a whole hot request
	foreign                // hand them to package http
	gone                   // nothing: the connection has ended
)

// hotRequest is a heartbeat, a registration or a message that a loop has read. Its slices
// point into the buffer of the loop.
//
// The reader is much stricter than RFC 9112, so that no other reader of the same bytes (a
// proxy before the node, package http) can find a different request in them. Lines end
// with CR LF (section 2.2), a colon follows the name at once (section 5.1), no line is
// folded (section 5.2), and one Content-Length of plain digits gives the length of the
// body (section 6). headerRules says which headers leave a request to package http.
type hotRequest struct {
	kind            hotKind
	path, id, ns    []byte
	host, requestID []byte
	key             []byte // of a registration
	forwardedFor    []byte // of a registration
	authorization   []byte // nil without the header
	trace           trace.Parent
	body            []byte
	background      bool
	proxied         bool // it has a header that proxies add
	size            int  // of all of it

	length        int // of the body; 0 before it is known
	typed, traced bool
}

const hotProto = " HTTP/1.1"

// read reads a request whose body has at most so many bytes.
func (q *hotRequest) read(data []byte, most int64) verdict {
	if *q = (hotRequest{kind: kindOf(data)}); q.kind == notHot {
		return foreign
	}
	line, at := nextLine(data, 0)
	if at == 0 {
		return partial
	}
	if !q.requestLine(line) {
		return foreign
	}
	for {
		from := at
		if line, at = nextLine(data, from); at == from {
			return partial
		}
		if len(line) == 0 {
			return q.readBody(data, at, most)
		}
		if !q.readHeader(line) {
			return foreign
		}
	}
}

// nextLine returns the line at from without its CR LF, and the index of the next line. If
// the line is incomplete, next equals from. A line that ends with LF alone keeps it, and is
// refused for that byte.
func nextLine(data []byte, from int) (line []byte, next int) {
	n := bytes.IndexByte(data[from:], '\n')
	if n < 0 {
		return nil, from
	}
	line = data[from : from+n]
	if n == 0 || line[n-1] != '\r' {
		return data[from : from+n+1], from + n + 1
	}
	return line[:n-1], from + n + 1
}

// requestLine reads the target and the version of the request line (RFC 9112 section 3).
func (q *hotRequest) requestLine(line []byte) bool {
	form := &hotForms[q.kind]
	target, ok := bytes.CutSuffix(line, []byte(hotProto))
	if !ok {
		return false
	}
	rest, query, asks := bytes.Cut(target[len(form.begin):], []byte{'?'})
	q.path = target[strings.IndexByte(form.begin, '/') : len(form.begin)+len(rest)]
	q.id, ok = bytes.CutSuffix(rest, []byte(form.end))
	if !ok || !isHotID(q.id) {
		return false
	}
	if !asks {
		return true
	}
	q.ns, ok = bytes.CutPrefix(query, []byte(params.NS+"="))
	return ok && len(q.ns) > 0 && len(q.ns) <= wire.MaxName && params.NameAlphabet.ContainsOnlyBytes(q.ns)
}

// isHotID is params.IsID for bytes. It leaves an id with percent-encoding to package http.
func isHotID(id []byte) bool {
	return len(id) > 0 && len(id) <= wire.MaxID && string(id) != "." && string(id) != ".." && params.IDAlphabet.ContainsOnlyBytes(id)
}

// readBody reads the body, which begins at index at.
func (q *hotRequest) readBody(data []byte, at int, most int64) verdict {
	if q.host == nil || q.length == 0 || !q.typed || int64(q.length) > most || at+q.length > loopBuffer {
		return foreign
	}
	q.size = at + q.length
	if q.size > len(data) {
		return partial
	}
	q.body = data[at:q.size]
	return hot
}
