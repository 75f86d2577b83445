// Package peer is the port over which nodes talk to each other. It carries Raft's
// connections, calls, and streams of frames, and checks at the start of each
// connection which node is at the other end.
//
// It does not find nodes (gossip does) or decide which nodes belong to a cluster
// (membership does), and it does not retry or keep connections alive: callers see
// every failure.
//
// # Protocol
//
// Every connection begins with a hello of the dialler and an answer of the
// acceptor, both of this form, big-endian:
//
//	magic "rcpp" | version 1 | kind or verdict, 1 byte | length, 2 bytes | JSON
//
// The hello names the dialling node, its cluster, and the server id that it expects,
// if any. The answer names the accepting node, or says why it refuses. A node whose
// data directory was emptied has a new incarnation and therefore another server id:
// requests to its predecessor never reach it.
//
// After the hello, a Raft connection carries what raft.NetworkTransport writes;
// a call carries one request frame and one answer frame; a stream carries frames
// both ways until it is closed. A frame is
//
//	length of the payload, 4 bytes | type, 1 byte | id, 8 bytes | payload
//
// # Trust
//
// Without a secret, the hello names the node but does not prove it. With one, mutual
// TLS 1.3 comes first. Each side verifies the other's certificate before it reads anything,
// and the hello and the answer must name the node and the cluster of that certificate.
// Either side refuses a certificate by an answer, which the dialler sends in place of
// its hello. The first bytes of a connection tell TLS from plain text; secret.Mode says
// which of the two a port sends and accepts.
package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/connlimit"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/rawio"
	"github.com/rollcall/rollcall/internal/secret"
)

// ErrClosed is returned after this side has closed the port, the Raft layer or the
// stream.
var ErrClosed = errors.New("peer: closed")

// ErrRaftDropped is returned by the Raft layer while DropRaft is on.
var ErrRaftDropped = errors.New("peer: raft traffic is switched off on this node")

// ErrTooLarge is returned for a frame larger than MaxFrame. After reading one a stream
// is unusable.
var ErrTooLarge = errors.New("peer: frame is too large")

// RefusedError is returned if the other node has refused the connection, or is not the
// expected one. Another attempt soon will most likely fail, too.
type RefusedError struct {
	Addr   string   // the address that was dialled
	By     Identity // the node at that address
	Reason string
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s at %s refused: %s", e.By.ServerID(), e.Addr, e.Reason)
}

// RemoteError is the error that the handler of a call returned on the other node.
type RemoteError struct {
	Method  string
	Message string
}

func (e *RemoteError) Error() string { return "remote " + e.Method + ": " + e.Message }

// Network opens the connections of a port: TCP, or a peertest.Host in tests.
type Network interface {
	// Listen binds addr, host:port.
	Listen(addr string) (net.Listener, error)
	// Dial connects to addr. It resolves the host name each time, and gives up when ctx
	// ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is the Network for plain TCP. Go sets TCP_NODELAY by itself. If the host of a
// peer disappears, the connection fails after about 20 s of silence.
type TCP struct{}

var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}

// Listen binds addr.
func (TCP) Listen(addr string) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: keepAlive}
	return config.Listen(context.Background(), "tcp", addr)
}

// Dial connects to addr.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	return rawio.Wrap(conn), err
}

const (
	// helloTimeout is how long each side waits for the hello of the other.
	helloTimeout = 5 * time.Second
	// handshakesMax is how many connections may exchange hellos at the same time.
	// A further one displaces one of them; see connlimit.
	handshakesMax = 200
	// connsMax is how many connections a port may have, including those that it has
	// dialled. Further incoming ones are closed.
	connsMax = 4096
	// plainMax and plainPerSource bound the accepted plain-text connections after their hello.
	plainMax       = 3072
	plainPerSource = 512
	// acceptPauseMax is the longest pause after Accept has failed, for example for lack
	// of file descriptors.
	acceptPauseMax = time.Second
)

// Config is the configuration of a port.
type Config struct {
	Network   Network         // default: TCP{}
	Addr      string          // host:port to bind
	Advertise string          // host:port for the other nodes; default: the bound address
	Identity  func() Identity // returns the identity of this node; the cluster id may be set later
	Rules     func() Rules    // returns the rules levels of this node; default: none
	MinRules  uint32          // a peer that does not know this rules level is refused
	Logger    *slog.Logger    // default: discard all messages
	Failing   *failing.Tasks  // gets the failures to accept; default: they are only logged
	Keys      *secret.Keys    // default: no secret, and only plain text
	Mode      secret.Mode     // has an effect only with Keys; default: secret.Require

	wallClock func() time.Time // for certificates; default: time.Now
}

// Port holds all connections of this node to other nodes.
type Port struct {
	network   Network
	listener  net.Listener
	advertise string
	identity  func() Identity
	log       *slog.Logger
	warn      *loglimit.Limiter
	failing   *failing.Tasks
	peers     *secret.Peers // nil without a secret
	mode      secret.Mode
	wallClock func() time.Time

	ctx        context.Context // ends with Close
	cancel     context.CancelFunc
	running    sync.WaitGroup
	handshakes chan struct{}   // one element for each handshake in progress
	arrivals   *connlimit.Pool // accepted connections during their handshake
	plain      *connlimit.Pool // accepted plain-text connections after it
	conns      connSet
	raft       *raftLayer
	rules      rulesBook
	foreign    foreignBook

	mu            sync.Mutex // guards the handlers, and prevents running.Go after Close has begun
	calls         map[string]CallHandler
	onStream      StreamHandler
	onPredecessor func(from Identity)
}

// Open binds the port and starts to accept connections. Calls and streams are refused
// until their handlers are set.
func Open(c Config) (*Port, error) {
	if c.Identity == nil {
		return nil, errors.New("open peer port: Identity is missing")
	}
	if c.Network == nil {
		c.Network = TCP{}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	listener, err := c.Network.Listen(c.Addr)
	if err != nil {
		return nil, fmt.Errorf("open peer port: %w", err)
	}
	p := newPort(c, listener)
	p.running.Go(p.acceptConns)
	return p, nil
}

func newPort(c Config, listener net.Listener) *Port {
	p := &Port{
		failing:    c.Failing,
		network:    c.Network,
		listener:   listener,
		advertise:  cmp.Or(c.Advertise, listener.Addr().String()),
		identity:   c.Identity,
		log:        c.Logger,
		warn:       loglimit.New(warnInterval, maxWarnSubjects),
		mode:       c.Mode,
		wallClock:  c.wallClock,
		handshakes: make(chan struct{}, handshakesMax),
		arrivals:   connlimit.New(handshakesMax, handshakesMax),
		plain:      connlimit.New(plainMax, plainPerSource),
		calls:      make(map[string]CallHandler),
		rules:      rulesBook{own: c.Rules, min: c.MinRules, known: make(map[string]Rules)},
	}
	if c.Keys != nil {
		p.peers = c.Keys.NewPeers()
	}
	if c.wallClock == nil {
		p.wallClock = time.Now
	}
	if c.Rules == nil {
		p.rules.own = func() Rules { return Rules{} }
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.raft = newRaftLayer(p)
	return p
}

// Addr returns the bound address, host:port.
func (p *Port) Addr() string { return p.listener.Addr().String() }

// Close stops accepting, closes every connection and waits until every handler
// has returned.
func (p *Port) Close() error {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	err := p.listener.Close()
	_ = p.raft.Close()
	p.conns.setRefusing(true)
	p.running.Wait()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close peer port: %w", err)
	}
	return nil
}

func (p *Port) acceptConns() {
	pause := time.Duration(0)
	for p.ctx.Err() == nil {
		conn, err := p.listener.Accept()
		if err != nil {
			pause = p.pauseAccept(pause, err)
			continue
		}
		pause = 0
		p.admitConn(rawio.Wrap(conn))
	}
}

// pauseAccept waits after a failed Accept, twice as long as the last time, and returns
// how long it has waited.
func (p *Port) pauseAccept(last time.Duration, cause error) time.Duration {
	next := backoff.Exponential{First: 5 * time.Millisecond, Max: acceptPauseMax}.Next(last)
	if p.ctx.Err() != nil {
		return next
	}
	p.failing.Report(failing.Accepting("Raft port"), cause)
	if suppressed, ok := p.warn.Allow("accept"); ok {
		p.log.Error("cannot accept a peer's connection", "error", cause, "pause", next, "suppressed", suppressed)
	}
	backoff.Sleep(p.ctx, next)
	return next
}

// startGoroutine starts a goroutine that Close waits for. It returns false if the port
// is closed.
func (p *Port) startGoroutine(f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.running.Go(f)
	return true
}

// serveConn reads the hello and serves the connection according to its kind.
func (p *Port) serveConn(raw *connlimit.Conn) {
	conn, h, err := p.greetAccepted(raw)
	p.endHandshake(raw)
	if err != nil {
		p.log.Debug("a peer's hello failed", "from", raw.RemoteAddr(), "error", err)
		p.logFault(raw.RemoteAddr().String(), err)
		_ = raw.Close()
		return
	}
	conn = p.limitPlain(conn)
	switch h.kind {
	case kindRaft:
		p.raft.handToAccept(conn)
	case kindCall:
		p.serveCall(conn, h.From)
	case kindStream:
		p.serveStream(conn, h.From)
	}
}

// connSet is a set of open connections, which can all be closed at once. The zero value
// is ready for use.
type connSet struct {
	mu      sync.Mutex
	conns   map[*ownedConn]struct{}
	refused bool
}

// ownedConn is a connection that removes itself from its set when it is closed.
type ownedConn struct {
	net.Conn
	set *connSet
}

// Close removes the connection from its set and closes it.
func (c *ownedConn) Close() error {
	c.set.remove(c)
	return c.Conn.Close()
}

// add adds conn to the set. If the set refuses connections, it closes conn and returns
// false.
func (s *connSet) add(conn net.Conn) (net.Conn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refused {
		_ = conn.Close()
		return nil, false
	}
	if s.conns == nil {
		s.conns = make(map[*ownedConn]struct{})
	}
	owned := &ownedConn{Conn: conn, set: s}
	s.conns[owned] = struct{}{}
	return owned, true
}

func (s *connSet) remove(c *ownedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// setRefusing(true) closes all connections, and makes the set refuse further ones until
// setRefusing(false).
func (s *connSet) setRefusing(on bool) {
	s.mu.Lock()
	s.refused = on
	var closing []*ownedConn
	if on {
		closing = slices.Collect(maps.Keys(s.conns))
	}
	s.mu.Unlock()
	for _, c := range closing {
		_ = c.Close()
	}
}

func (s *connSet) isRefusing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refused
}

func (s *connSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}
