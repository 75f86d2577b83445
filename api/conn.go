package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// noteConnState is the ConnState hook of package http.
func noteConnState(c net.Conn, state http.ConnState) {
	switch own := c.(type) {
	case *conn:
		own.entry.noteState(state)
		switch state {
		case http.StateActive: // the head of a request was read
			own.place.finish()
		case http.StateIdle: // the next write may be a complaint about the next request
			own.answers.Store(false)
		}
	case *tls.Conn:
		if s, ok := own.NetConn().(*socket); ok {
			s.entry.noteState(state)
			s.noteHTTP2State(state)
		}
	}
}

// conn is a client's connection. It replaces the plain-text answers that package http
// writes itself: such an answer is a single write, the first after a read.
type conn struct {
	net.Conn
	server  *Server
	from    *listener
	addr    netip.Addr  // of the client
	socket  *socket     // beneath Conn if that is a *tls.Conn, otherwise nil
	place   *place      // among the unfinished connections of addr
	entry   *connEntry  // in server.conns
	answers atomic.Bool // something was written since the last read

	rest  []byte // was read already and comes first; owned by the reader
	moves int    // moves from package http to a loop in a row; owned by the server of the connection
}

func (c *conn) Read(b []byte) (n int, err error) {
	if len(c.rest) > 0 {
		n = copy(b, c.rest)
		if c.rest = c.rest[n:]; len(c.rest) == 0 {
			c.rest = nil
		}
	} else {
		n, err = c.Conn.Read(b)
	}
	if n > 0 {
		c.answers.Store(false)
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if !c.answers.Swap(true) {
		if complaint, ok := unreadComplaint(b); ok && !c.from.integration {
			_, err := c.Conn.Write(c.server.unreadAnswer(complaint))
			return len(b), err
		}
	}
	return c.Conn.Write(b)
}

// isEncrypted tells whether the connection is encrypted.
func (c *conn) isEncrypted() bool { return c.socket != nil }

// Close closes the connection. With TLS it first tells the client that nothing was cut off,
// which takes closeNotifyWithin at most.
func (c *conn) Close() error {
	c.place.abandon()
	c.entry.remove()
	if c.isEncrypted() {
		defer time.AfterFunc(closeNotifyWithin, func() { abortConn(c) }).Stop()
	}
	return c.Conn.Close()
}

// CloseWrite lets package http close its side first, so that the client receives the answer
// to a request whose body was not read.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

const (
	unreadBegin = "HTTP/1.1 "
	// unreadHeaders are the headers of the answers that package http writes itself
	// (errorHeaders in its conn.serve). No answer of a handler has only these.
	unreadHeaders = "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n"
	unreadMax     = 512
)

// unreadComplaint returns the text of an answer that package http wrote itself, such as
// "400 Bad Request: missing required Host header".
func unreadComplaint(b []byte) (complaint string, ok bool) {
	status, ok := bytes.CutPrefix(b, []byte(unreadBegin))
	if !ok || len(b) > unreadMax || len(status) == 0 || status[0] < '4' {
		return "", false
	}
	_, text, ok := bytes.Cut(status, []byte(unreadHeaders))
	return string(text), ok
}

// unreadAnswer returns the whole answer to a request that package http could not parse.
func (s *Server) unreadAnswer(complaint string) []byte {
	return s.closingAnswer(invalid("request", "the request could not be read: %s", complaint))
}

// closingAnswer returns a whole answer with a problem, after which the connection is closed.
func (s *Server) closingAnswer(p *wire.Problem) []byte {
	s.none.observe(p.Status, 0)
	body, err := encodeJSON(p)
	if err != nil {
		s.log.Error("encode problem", "error", err)
	}
	answer := http.Response{
		StatusCode: p.Status, ProtoMajor: 1, ProtoMinor: 1, Close: true,
		Header: http.Header{
			"Content-Type":       typeProblem,
			wire.HeaderNode:      s.nodeHeader,
			wire.HeaderRequestID: {s.ids.newID()},
		},
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	var b bytes.Buffer
	_ = answer.Write(&b) // to memory
	return b.Bytes()
}

// A connection moves between a loop and package http, always between two requests: to
// package http when a request arrives that loops do not know, and back after package http
// has answered one that loops know. A move costs as much as some tens of heartbeats save,
// so a connection that moves too often stays with package http.
const (
	maxMoves   = 3  // to a loop, in a row
	minAnswers = 32 // of a loop that pay for the move: the count of moves begins again
)

// connKey is the context key for the request's connection.
type connKey struct{}

// withConn is a ConnContext hook of package http.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// handOver prepares the connection for package http, which will read the bytes that the
// loop has read. It removes the deadlines of the loop.
func (l *hotLoop) handOver() {
	c := l.conn
	c.rest = slices.Concat(l.in[:l.held], c.rest)
	if l.answers >= minAnswers {
		c.moves = 0
	}
	_ = c.SetDeadline(time.Time{}) // a closed connection fails at the next read
}

// comeBack takes a connection from package http, if that is worth it. It returns the loop
// that will send this answer and serve the connection, for which the caller must call
// serveConnection, or nil when package http keeps the connection.
func (s *Server) comeBack(r *request, a *answer) *hotLoop {
	if s.plain || r.route.Loop == notHot {
		return nil
	}
	c, ok := r.http.Context().Value(connKey{}).(*conn)
	if !ok || c.moves >= maxMoves || !r.isHot(s.limits.MaxBody) {
		return nil
	}
	if s.loops.enter() != nil {
		return nil
	}
	_, rw, err := http.NewResponseController(r.writer).Hijack()
	if err != nil {
		s.loops.leave()
		return nil
	}
	ahead, _ := rw.Reader.Peek(rw.Reader.Buffered()) // buffered bytes, so this does not fail
	c.rest = slices.Concat(ahead, c.rest)
	c.moves++
	l := s.newHotLoop(c)
	l.further, l.posted = true, r.http.Method == http.MethodPost
	l.requestID = []byte(r.header[wire.HeaderRequestID][0])
	l.appendAnswer(a.status, wire.TypeJSON, false, a.raw)
	return l
}

// isHot tells whether a loop could have answered this request, and so may answer the next
// ones of this client. It writes the request out again and reads it as a loop does.
func (r *request) isHot(most int64) bool {
	if len(r.body) > loopBuffer {
		return false
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "%s %s %s\r\nHost: %s\r\n", r.http.Method, r.http.RequestURI, r.http.Proto, r.http.Host)
	_ = r.http.Header.Write(&text) // to memory
	text.WriteString("\r\n")
	text.Write(r.body)
	var q hotRequest
	return q.read(text.Bytes(), most) == hot
}

// notifyDisconnect returns a channel that is closed when either side has closed a hijacked
// connection, whose input is discarded. As in package http, a half-close counts. So does a
// client that keeps sending.
func notifyDisconnect(c net.Conn) <-chan struct{} {
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		discard := make([]byte, 64) // io.Discard would hold 8 KiB for each idle stream
		for range 1024 {
			if _, err := c.Read(discard); err != nil {
				return
			}
		}
	}()
	return gone
}

// burst is a connection that is read into the caller's small buffer while little arrives,
// and through a large pooled one while much does, so that idle sessions hold no large
// buffers. One goroutine reads it.
type burst struct {
	net.Conn
	buf  *[burstSize]byte // from the pool, while it holds something
	rest []byte           // of buf
	full bool             // the last read filled its buffer
}

// burstSize is the size in bytes of the large buffer.
const burstSize = 8 << 10

var bursts = sync.Pool{New: func() any { return new([burstSize]byte) }}

func (c *burst) Read(p []byte) (int, error) {
	if len(c.rest) == 0 && !c.full {
		n, err := c.Conn.Read(p)
		c.full = n == len(p)
		return n, err
	}
	if len(c.rest) == 0 {
		if err := c.fillBuffer(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.rest)
	if c.rest = c.rest[n:]; len(c.rest) == 0 {
		c.releaseBuffer()
	}
	return n, nil
}

func (c *burst) fillBuffer() error {
	c.buf = bursts.Get().(*[burstSize]byte)
	n, err := c.Conn.Read(c.buf[:])
	c.rest, c.full = c.buf[:n], n == len(c.buf)
	if n == 0 {
		c.releaseBuffer()
		return err
	}
	return nil
}

func (c *burst) releaseBuffer() {
	if c.buf != nil {
		bursts.Put(c.buf)
		c.buf, c.rest = nil, nil
	}
}

// CloseWrite closes this side of the connection, if the connection supports that.
func (c *burst) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
