package peer

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raftLayer is the raft.StreamLayer of a port.
type raftLayer struct {
	port      *Port
	conns     connSet // the connections that DropRaft closes
	accepted  chan net.Conn
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc
	requested atomic.Bool // set by the first call of RaftLayer
}

func newRaftLayer(p *Port) *raftLayer {
	l := &raftLayer{port: p, accepted: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(p.ctx)
	return l
}

// RaftLayer returns the stream layer for raft.NewNetworkTransport. It dials addresses
// made by RaftAddress, and fails if another server answers there. Its Close closes
// Raft's connections, but not the port. Raft's connections are refused until RaftLayer
// was called for the first time.
func (p *Port) RaftLayer() raft.StreamLayer {
	p.raft.requested.Store(true)
	return p.raft
}

// DropRaft(true) closes Raft's connections and refuses further ones in both directions,
// until DropRaft(false). A leader whose disk hangs must lose its followers, so that
// they elect another leader.
func (p *Port) DropRaft(on bool) { p.raft.conns.setRefusing(on) }

// Accept waits for the next connection.
func (l *raftLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.ctx.Done():
		return nil, ErrClosed
	}
}

// Close ends Accept and Dial, and closes all connections of Raft.
func (l *raftLayer) Close() error {
	l.cancel()
	l.conns.setRefusing(true)
	return nil
}

// Addr returns this node's address as RaftAddress makes it.
func (l *raftLayer) Addr() net.Addr {
	return raftAddr(RaftAddress(l.port.identity().ServerID(), l.port.advertise))
}

// Dial connects to an address that was made by RaftAddress.
func (l *raftLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	want, addr, ok := SplitRaftAddress(string(address))
	if !ok {
		return nil, fmt.Errorf("raft address %q has no server id", address)
	}
	if err := l.closedError(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, _, err := l.port.dial(ctx, kindRaft, addr, want)
	if err != nil {
		return nil, err
	}
	owned, ok := l.conns.add(conn)
	if !ok {
		return nil, ErrRaftDropped
	}
	return &dialledRaft{Conn: owned}, nil
}

// closedError returns why the layer opens and accepts no connections now, nil if it
// does.
func (l *raftLayer) closedError() error {
	if l.ctx.Err() != nil {
		return ErrClosed
	}
	if l.conns.isRefusing() {
		return ErrRaftDropped
	}
	return nil
}

// refusalReason returns why Raft's connections are refused, "" if they are accepted.
func (l *raftLayer) refusalReason() string {
	if !l.requested.Load() {
		return "raft is not running on this node yet"
	}
	if err := l.closedError(); err != nil {
		return err.Error()
	}
	return ""
}

// handToAccept passes a new connection to Accept, or closes it if no call of Accept
// takes it in time.
func (l *raftLayer) handToAccept(conn net.Conn) {
	owned, ok := l.conns.add(conn)
	if !ok {
		return
	}
	select {
	case l.accepted <- &servedRaft{Conn: owned}:
		return
	case <-l.ctx.Done():
	case <-time.After(helloTimeout):
	}
	_ = owned.Close()
}

// raftAddr is a net.Addr with an address made by RaftAddress.
type raftAddr string

// Network names the kind of address.
func (raftAddr) Network() string { return "rollcall" }

func (a raftAddr) String() string { return string(a) }

// Raft's transport sets one deadline in advance for a request and its answer: 5 s for
// entries of any size, and 20 s for each MiB of a snapshot. So a large request fails on
// a slow link, and it takes hours until a snapshot to a hanging peer fails. Raft's
// connections therefore replace these deadlines. They fail if no byte of a request is
// transferred for writeTimeout, and a slow peer gets all the time that it needs.

// dialledRaft is a connection on which this node sends Raft's requests. One goroutine
// may write while another one reads.
type dialledRaft struct {
	net.Conn
	mu sync.Mutex // guards answerTimeout, and keeps it in step with the connection's read deadline
	// answerTimeout is how long the answer may take after the last byte of the request;
	// 0 means without limit.
	answerTimeout time.Duration
}

// SetDeadline sets the time limit for the next answer.
func (c *dialledRaft) SetDeadline(t time.Time) error {
	if err := c.SetWriteDeadline(t); err != nil {
		return err
	}
	return c.SetReadDeadline(t)
}

// SetWriteDeadline does nothing, because Write sets its own deadlines.
func (c *dialledRaft) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline sets how long the answer may take, counted from now or from the last
// byte of the request, whichever is later.
func (c *dialledRaft) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.IsZero() {
		c.answerTimeout = 0
		return c.Conn.SetReadDeadline(t)
	}
	c.answerTimeout = shortenAnswerTimeout(time.Until(t))
	return c.Conn.SetReadDeadline(time.Now().Add(c.answerTimeout))
}

// shortenAnswerTimeout reduces the time that Raft allows for a snapshot, 20 s for each
// MiB, to a minute and 1 s for each MiB. The peer only has to install what it has
// received.
func shortenAnswerTimeout(allowed time.Duration) time.Duration {
	return min(allowed, time.Minute+allowed/20)
}

// Write sends b, as long as some bytes are transferred within each writeTimeout. It
// never returns an error: after a failure it closes the connection, so that reading the
// answer fails. Raft has a data race in the handling of a failed write in a pipeline
// (raft 1.8.0, replication.go:521), but not in that of a failed read.
func (c *dialledRaft) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(len(rest), writeChunk)
		if err := c.Conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			break
		}
		if _, err := c.Conn.Write(rest[:n]); err != nil {
			_ = c.Close()
			break
		}
		rest = rest[n:]
		c.extendAnswer()
	}
	return len(b), nil
}

// extendAnswer lets the time limit for the answer begin again.
func (c *dialledRaft) extendAnswer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answerTimeout > 0 {
		_ = c.Conn.SetReadDeadline(time.Now().Add(c.answerTimeout)) // if the connection is closed, the next read fails anyway
	}
}

// servedRaft is a connection on which this node answers Raft's requests, one after the
// other. It may be silent between two requests, but not within one: while Raft reads a
// snapshot, it does nothing else, not even vote.
type servedRaft struct {
	net.Conn
	withinRequest bool // bytes have arrived since the last answer
	hasDeadline   bool // a deadline is set
}

// Read waits without limit for a new request, and for writeTimeout for the rest of one.
// If that does not arrive, it closes the connection, because Raft would read later
// bytes as a new request.
func (c *servedRaft) Read(b []byte) (int, error) {
	if c.withinRequest || c.hasDeadline {
		var deadline time.Time
		if c.withinRequest {
			deadline = time.Now().Add(writeTimeout)
		}
		if err := c.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		c.hasDeadline = c.withinRequest
	}
	n, err := c.Conn.Read(b)
	if err != nil && c.withinRequest {
		_ = c.Close()
	}
	c.withinRequest = c.withinRequest || n > 0
	return n, err
}

// Write sends an answer.
func (c *servedRaft) Write(b []byte) (int, error) {
	c.withinRequest = false
	return c.Conn.Write(b)
}
