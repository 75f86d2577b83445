package conns

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
)

// noteConnState is the ConnState hook of package http.
func noteConnState(c net.Conn, state http.ConnState) {
	switch own := c.(type) {
	case *Conn:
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

// Conn is a client's connection. It replaces the plain-text answers that package http
// writes itself: such an answer is a single write, the first after a read.
type Conn struct {
	net.Conn
	from    *listener
	addr    netip.Addr  // of the client
	socket  *socket     // beneath Conn if that is a *tls.Conn, otherwise nil
	place   *place      // among the unfinished connections of addr
	entry   *connEntry  // in from.Table
	answers atomic.Bool // something was written since the last read

	rest  []byte // was read already and comes first; owned by the reader
	Moves int    // moves from package http to a loop in a row; owned by the server of the connection

	// FastBytes is the size of the longest response body that was written within a second. A slower
	// response resets it. The handler of the current HTTP/1 request owns it.
	FastBytes int
}

func (c *Conn) Read(b []byte) (n int, err error) {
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

func (c *Conn) Write(b []byte) (int, error) {
	if !c.answers.Swap(true) {
		if complaint, ok := unreadComplaint(b); ok && c.from.Refusal != nil {
			_, err := c.Conn.Write(c.from.Refusal(problem.Invalid("request", "the request could not be read: %s", complaint)))
			return len(b), err
		}
	}
	return c.Conn.Write(b)
}

// IsEncrypted tells whether the connection is encrypted.
func (c *Conn) IsEncrypted() bool { return c.socket != nil }

// Close closes the connection. With TLS it first tells the client that nothing was cut off,
// which takes closeNotifyWithin at most.
func (c *Conn) Close() error {
	c.place.abandon()
	c.entry.remove()
	if c.IsEncrypted() {
		defer time.AfterFunc(closeNotifyWithin, func() { Abort(c) }).Stop()
	}
	return c.Conn.Close()
}

// CloseWrite lets package http close its side first, so that the client receives the answer
// to a request whose body was not read.
func (c *Conn) CloseWrite() error {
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

// connKey is the context key for the request's connection.
type connKey struct{}

// withConn is a ConnContext hook of package http.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// Unread puts bytes back, so that the next Read returns them first.
func (c *Conn) Unread(b []byte) { c.rest = slices.Concat(b, c.rest) }

// PassOn gives the connection to package http.
func (c *Conn) PassOn() { c.from.passOn(c) }

// MarkIdle records that the connection is between two requests, until MarkBusy.
func (c *Conn) MarkIdle(now time.Time) { c.entry.markIdle(now) }

// MarkBusy records that a request may have begun.
func (c *Conn) MarkBusy() { c.entry.markBusy() }

// MarkStarted records that the head of a request has arrived.
func (c *Conn) MarkStarted() { c.place.finish() }

// ForgivesTimeout reports whether a read that failed with err should be tried again, because
// the connection is part of a burst that is still making progress.
func (c *Conn) ForgivesTimeout(err error) bool { return c.place.forgivesTimeout(err) }

// Of returns the connection of an HTTP/1 request, or nil.
func Of(r *http.Request) *Conn {
	c, _ := r.Context().Value(connKey{}).(*Conn)
	return c
}

// Beneath returns the connection of a request of any protocol, or nil.
func Beneath(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return c
}

// closingText returns a whole answer 400 in plain text, after which the connection is closed.
func closingText(text string) []byte {
	return []byte(unreadBegin + "400 Bad Request" + unreadHeaders + text + "\n")
}
