package conns

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	// handshakeStepWithin is how long a client may take for its hello after the first byte,
	// and again for the rest of the handshake.
	handshakeStepWithin = 10 * time.Second
	// handshakeWithin bounds a whole handshake in a burst, the wait for admission included.
	handshakeWithin = 2 * time.Minute
	// closeNotifyWithin is how long Close waits to send the last record of TLS. It waits at
	// all only when the client has stopped reading.
	closeNotifyWithin = 50 * time.Millisecond
	// maxRefusedHead and maxRefusedBytes are how much of a request in plain text is read before
	// and after its refusal.
	maxRefusedHead  = 2 << 10
	maxRefusedBytes = 2 << 20
	// maxHTTP2Streams is how many requests, watches included, one connection of HTTP/2 has at once.
	maxHTTP2Streams = 250

	// handshakeRecord is the first byte of TLS (RFC 8446 section 5.1). No method of HTTP begins with it.
	handshakeRecord = 0x16
	protocolHTTP2   = "h2"
)

// http2Config returns the limits of a connection of HTTP/2.
func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams:          maxHTTP2Streams,
		MaxReadFrameSize:              16 << 10,
		MaxReceiveBufferPerConnection: 1 << 20,
		MaxReceiveBufferPerStream:     512 << 10, // less, so that one unread body does not hold up heartbeats
		SendPingTimeout:               time.Minute,
		WriteByteTimeout:              writePieceTimeout,
	}
}

// IsEncrypted tells whether a request came over TLS. Request.TLS is not enough: package http does
// not see the TLS beneath a Conn.
func IsEncrypted(r *http.Request) bool {
	c := Of(r)
	return r.TLS != nil || c != nil && c.IsEncrypted()
}

// serverTLS returns the configuration with which the listener shakes hands over a socket.
func serverTLS(given *tls.Config) *tls.Config {
	config := withProtocols(given)
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if err := hello.Conn.(*socket).awaitAdmission(hello.Context()); err != nil || given.GetConfigForClient == nil {
			return nil, err
		}
		chosen, err := given.GetConfigForClient(hello)
		if chosen == nil || err != nil {
			return nil, err
		}
		return withProtocols(chosen), nil
	}
	return config
}

func withProtocols(given *tls.Config) *tls.Config {
	config := given.Clone()
	config.NextProtos = []string{protocolHTTP2, "http/1.1", "http/1.0"}
	config.MinVersion = max(config.MinVersion, tls.VersionTLS12)
	return config
}

// openConn finds out what the client of a port with TLS speaks, and gives the connection to
// a loop or to package http.
func (l *listener) openConn(c *Conn) {
	raw := c.Conn
	keep := context.AfterFunc(l.open, func() { raw.Close() })
	ok := l.negotiate(c)
	if !keep() || !ok {
		Abort(c)
		return
	}
	_ = raw.SetDeadline(time.Time{}) // a closed connection fails at the next read
	if c.IsEncrypted() && c.socket.http2 {
		l.passOn(c.Conn) // package http speaks HTTP/2 only on a *tls.Conn
		return
	}
	l.assign(c)
}

// negotiate reads the first byte, and shakes hands if that begins TLS. It returns false when
// the connection is to be closed.
func (l *listener) negotiate(c *Conn) bool {
	defer problem.LogPanic(l.Log, "the handshake of a connection")
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(HeadTimeout))
	if _, err := c.place.readPatiently(c.Conn, first); err != nil {
		return false // such as a health check, which only connects
	}
	if first[0] != handshakeRecord {
		if c.rest = first; !l.AllowPlain {
			l.refusePlain(c)
		}
		return l.AllowPlain
	}
	err := l.shakeHands(c, first)
	if err != nil && l.open.Err() == nil && !errors.Is(err, net.ErrClosed) {
		l.warnOfHandshake(c, err)
	}
	return err == nil
}

// shakeHands puts TLS beneath c. first is what was read already.
func (l *listener) shakeHands(c *Conn, first []byte) error {
	c.socket = &socket{Conn: c.Conn, from: l, place: c.place, entry: c.entry, first: first}
	_ = c.SetReadDeadline(time.Now().Add(handshakeStepWithin))
	ctx, cancel := context.WithTimeout(l.open, handshakeWithin)
	defer cancel()
	secured := tls.Server(c.socket, l.tls)
	if err := secured.HandshakeContext(ctx); err != nil {
		return err
	}
	c.place.noteStep()
	c.socket.secured = true
	c.Conn, c.socket.http2 = secured, secured.ConnectionState().NegotiatedProtocol == protocolHTTP2
	return nil
}

// warnOfHandshake logs why a handshake failed.
func (l *listener) warnOfHandshake(c *Conn, err error) {
	message := "the TLS handshake of a client failed"
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		message = "a client refused the TLS handshake: check that it has a token or the CA of this cluster, and its clock"
	}
	const most = 200 // bytes; the error may quote the client's hello
	text := err.Error()
	l.warn(message, c.addr, "error", text[:min(len(text), most)])
}

// refusePlain tells a client in plain HTTP that the port takes only HTTPS. It reads on until
// the client closes, because unread input would make TCP reset the connection before the
// client has the answer.
func (l *listener) refusePlain(c *Conn) {
	l.warn("refused a client that speaks plain text: this node takes only HTTPS", c.addr)
	// A client expects no answer before it has sent the head. Every head gets the same one.
	_, _ = http.ReadRequest(bufio.NewReader(io.LimitReader(c, maxRefusedHead)))
	p := problem.Invalid("request", "this node takes only HTTPS, and the request came in plain text: use an address with https://")
	p.Reason = wire.ReasonPlainText
	refusal := closingText(p.Detail)
	if l.Refusal != nil {
		refusal = l.Refusal(p)
	}
	_ = c.SetDeadline(time.Now().Add(ClosingWriteTimeout))
	if _, err := c.Conn.Write(refusal); err == nil && c.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c, maxRefusedBytes)
	}
}

// socket is the connection beneath TLS.
type socket struct {
	net.Conn
	from  *listener
	place *place
	entry *connEntry

	// Only the goroutine of the handshake changes these three.
	first   []byte // was read already
	secured bool   // the handshake is over
	http2   bool

	prefaced atomic.Bool // the preface of HTTP/2 has arrived
}

// awaitAdmission waits until the handshake may compute its keys and signature. The wait does not
// count against the client.
func (s *socket) awaitAdmission(ctx context.Context) error {
	s.place.awaitNode()
	s.from.Gates.Handshake.Wait()
	s.place.noteStep()
	_ = s.SetReadDeadline(time.Now().Add(handshakeStepWithin))
	return ctx.Err()
}

func (s *socket) Read(b []byte) (int, error) {
	if s.secured {
		return s.Conn.Read(b)
	}
	if len(s.first) == 0 {
		return s.place.readPatiently(s.Conn, b)
	}
	n := copy(b, s.first)
	s.first = s.first[n:]
	return n, nil
}

// SetWriteDeadline shortens the deadlines of HTTP/2 once the listener is closed. Package http
// then closes connections one by one, and package tls waits 5 s for a client that does not read.
func (s *socket) SetWriteDeadline(end time.Time) error {
	if s.http2 && s.from.open.Err() != nil && time.Until(end) > ClosingWriteTimeout {
		end = time.Now().Add(ClosingWriteTimeout)
	}
	return s.Conn.SetWriteDeadline(end)
}

func (s *socket) Close() error {
	s.place.abandon()
	s.entry.remove()
	return s.Conn.Close()
}

// noteHTTP2State finds the first request of a connection. Package http reports active and
// idle for the preface, and active again when a stream opens.
func (s *socket) noteHTTP2State(state http.ConnState) {
	switch {
	case state == http.StateIdle:
		s.prefaced.Store(true)
	case state == http.StateActive && s.prefaced.Load():
		s.place.finish()
	}
}

// Abort closes a connection without the last record of TLS, so it never waits.
func Abort(c net.Conn) {
	switch own := c.(type) {
	case *Burst:
		Abort(own.Conn)
	case *Conn:
		own.place.abandon()
		own.entry.remove()
		Abort(own.Conn)
	case *tls.Conn:
		own.NetConn().Close()
	default:
		c.Close()
	}
}

// remoteIP returns the address of a connection's client, or the zero value where that is no
// IP address.
func remoteIP(c net.Conn) netip.Addr {
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String())
	return from.Addr().Unmap()
}
