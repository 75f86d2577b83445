// Package conns accepts the connections of clients: TLS, timeouts, and the limits on
// stalled and idle connections. A connection can move between net/http and another server.
package conns

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/internal/admission"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/fdlimit"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/rawio"
)

// Config says what a listener accepts, and who serves its connections.
type Config struct {
	TLS           *tls.Config      // nil for plain HTTP
	AllowPlain    bool             // a port with TLS serves plain HTTP, too
	MaxUnfinished func() int       // stalled connections per address; negative for no limit
	Table         *Table           // shared by all listeners of the process
	Gates         *admission.Gates // likewise
	Log           *slog.Logger
	Failing       *failing.Tasks // may be nil
	// Refusal encodes a problem as a whole response that closes the connection. If it is nil,
	// refusals are plain text.
	Refusal func(*wire.Problem) []byte
	// Serve is offered each new HTTP/1.1 connection, and reports whether it has taken it. It
	// must not block, and may be nil.
	Serve func(*Conn) bool
}

// NewListener wraps l for a server from NewHTTPServer. The first Accept starts a goroutine,
// which starts one for each handshake. Close ends them.
func NewListener(l net.Listener, c Config) net.Listener {
	own := &listener{
		Listener: l, Config: c, passed: make(chan arrival), warnings: loglimit.New(warnEvery, maxWarnings),
	}
	own.open, own.cancel = context.WithCancel(context.Background())
	own.unfinished = newUnfinished(c.MaxUnfinished, func(addr netip.Addr, closed int) {
		own.warn("closed connections that sent no complete request: their address has more than max-unfinished", addr, "closed", closed)
	})
	if c.TLS != nil {
		own.tls = serverTLS(c.TLS)
	}
	return own
}

// listener accepts connections and passes those that package http serves to Accept.
type listener struct {
	net.Listener
	Config
	tls        *tls.Config // nil for plain HTTP
	unfinished *unfinished
	warnings   *loglimit.Limiter
	passed     chan arrival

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
			l.admitConn(rawio.Wrap(c))
			l.Gates.Accept.Wait()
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
	source, closed := l.Table.shedIdle()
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
	l.Failing.Report(failing.Accepting("HTTP port"), syscall.EMFILE)
	if _, ok := l.warnings.Allow(message); ok {
		l.Log.Warn(message)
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
	c := &Conn{Conn: raw, from: l, addr: remoteIP(raw)}
	c.place = l.unfinished.addConn(raw, c.addr)
	c.entry = l.Table.add(raw, c.addr)
	if l.tls == nil {
		l.assign(c)
		return
	}
	l.running.Go(func() { l.openConn(c) })
}

// assign offers a new connection to Serve. If that declines, package http gets it.
func (l *listener) assign(c *Conn) {
	if l.Serve == nil || !l.Serve(c) {
		l.passOn(c)
	}
}

// passOn makes Accept return a connection.
func (l *listener) passOn(c net.Conn) {
	select {
	case l.passed <- arrival{conn: c}:
	case <-l.open.Done():
		Abort(c)
	}
}

const (
	warnEvery   = 10 * time.Second // for each message, whatever the address is
	maxWarnings = 8                // more than the listener has messages
)

// warn logs a fault of a client, unless the same message was logged lately.
func (l *listener) warn(message string, client netip.Addr, args ...any) {
	if suppressed, ok := l.warnings.Allow(message); ok {
		l.Log.Warn(message, append(args, "client", client, "suppressed", suppressed)...)
	}
}
