package api

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/fdlimit"
	"github.com/rollcall/rollcall/internal/loglimit"
)

// ListenerConfig says what the clients of a listener speak. The zero value is plain HTTP.
type ListenerConfig struct {
	// TLS makes the port speak HTTPS. The listener offers HTTP/2 and HTTP/1.1, whatever
	// NextProtos says.
	TLS *tls.Config
	// AllowPlain lets a port with TLS serve plain HTTP, too. Without it such a request is
	// answered with a problem.
	AllowPlain bool
}

// Listener is ListenerWith for plain HTTP.
func (s *Server) Listener(l net.Listener) net.Listener { return s.ListenerWith(l, ListenerConfig{}) }

// ListenerWith wraps l for the Serve method of HTTPServer, also with TLS. A hotLoop serves each
// new connection of HTTP/1.1 first, and Accept returns it only when a request arrives that
// loops do not know. When package http cannot parse a request, it answers in plain text
// without calling a handler; these connections send a problem in JSON instead.
//
// The first Accept starts a goroutine, which starts one for each handshake. Close ends them.
func (s *Server) ListenerWith(l net.Listener, c ListenerConfig) net.Listener {
	return s.newListener(l, c)
}

func (s *Server) newListener(l net.Listener, c ListenerConfig) *listener {
	own := &listener{
		Listener: l, server: s, allowPlain: c.AllowPlain, passed: make(chan arrival),
		turns: make(chan struct{}, runtime.GOMAXPROCS(0)), warnings: loglimit.New(warnEvery, maxWarnings),
	}
	own.open, own.cancel = context.WithCancel(context.Background())
	own.unfinished = newUnfinished(s.rates.unfinished, func(addr netip.Addr, closed int) {
		own.warn("closed connections that sent no whole request: their address has more than max-unfinished", addr, "closed", closed)
	})
	if c.TLS != nil {
		own.tls = serverTLS(c.TLS)
	}
	return own
}

// listener accepts connections and passes those that package http serves to Accept.
type listener struct {
	net.Listener
	server     *Server
	tls        *tls.Config // nil for plain HTTP
	allowPlain bool
	turns      chan struct{} // has an element for each handshake that computes its keys
	unfinished *unfinished
	warnings   *loglimit.Limiter
	passed     chan arrival

	integration bool // the port does not serve the routes of this package

	begin   sync.Once
	open    context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup // acceptLoop and the handshakes
}

// arrival is a result of Accept.
type arrival struct {
	conn net.Conn
	err  error
}

// Accept returns the next connection that package http has to serve.
func (l *listener) Accept() (net.Conn, error) {
	l.begin.Do(func() { l.running.Go(l.acceptLoop) })
	select {
	case a := <-l.passed:
		return a.conn, a.err
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close stops accepting, and closes connections that are in their handshake or wait for Accept.
func (l *listener) Close() error {
	l.begin.Do(func() {}) // a later Accept starts nothing
	l.cancel()
	err := l.Listener.Close()
	l.running.Wait()
	l.unfinished.stopSweeps()
	return err
}

// acceptLoop accepts connections until the listener is closed. Accept returns its errors,
// and the loop goes on when Accept is called again.
func (l *listener) acceptLoop() {
	for {
		c, err := fdlimit.Accept(l.Listener)
		if err == nil {
			l.admitConn(c)
			continue
		}
		if (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)) && (l.unfinished.shedOldest() || l.shedIdle() || l.awaitDescriptors()) {
			continue
		}
		select {
		case l.passed <- arrival{err: err}:
		case <-l.open.Done():
			return
		}
	}
}

// shedIdle frees descriptors by closing idle connections, and reports whether it closed any.
func (l *listener) shedIdle() bool {
	source, closed := l.server.conns.shedIdle()
	if closed > 0 {
		l.warn("out of file descriptors: closed idle connections of the address that has the most; raise ulimit -n (LimitNOFILE= in systemd)", source, "closed", closed)
	}
	return closed > 0
}

// descriptorRetry is the pause between attempts to accept while no descriptor is free.
const descriptorRetry = 50 * time.Millisecond

// awaitDescriptors pauses, and reports whether the listener is still open. Package http
// would log every attempt.
func (l *listener) awaitDescriptors() bool {
	const message = "out of file descriptors: new connections wait until others close; raise ulimit -n (LimitNOFILE= in systemd)"
	if _, ok := l.warnings.Allow(message); ok {
		l.server.log.Warn(message)
	}
	select {
	case <-time.After(descriptorRetry):
		return true
	case <-l.open.Done():
		return false
	}
}

// admitConn begins to serve a new connection, without waiting for its client.
func (l *listener) admitConn(raw net.Conn) {
	c := &conn{Conn: raw, server: l.server, from: l, addr: remoteIP(raw)}
	c.place = l.unfinished.addConn(raw, c.addr)
	c.entry = l.server.conns.add(raw, c.addr)
	if l.tls == nil {
		l.assign(c)
		return
	}
	l.running.Go(func() { l.openConn(c) })
}

// assign starts a loop for a new connection. Package http gets the connection when loops
// are off or closing.
func (l *listener) assign(c *conn) {
	if l.integration || l.server.plain || l.server.loops.enter() != nil {
		l.passOn(c)
		return
	}
	go l.server.newHotLoop(c).serveConnection()
}

// passOn makes Accept return a connection.
func (l *listener) passOn(c net.Conn) {
	select {
	case l.passed <- arrival{conn: c}:
	case <-l.open.Done():
		abortConn(c)
	}
}

const (
	warnEvery   = 10 * time.Second // for each message, whatever the address is
	maxWarnings = 8                // more than the listener has messages
)

// warn logs a fault of a client, unless the same message was logged lately.
func (l *listener) warn(message string, client netip.Addr, args ...any) {
	if suppressed, ok := l.warnings.Allow(message); ok {
		l.server.log.Warn(message, append(args, "client", client, "suppressed", suppressed)...)
	}
}
