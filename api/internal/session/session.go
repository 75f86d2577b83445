package session

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/wire"
)

// session serves one client over a WebSocket. The client sends requests, which are
// answered in any order, and the server pushes mail, events of watches and the ends of
// leases.
//
// An idle session has one goroutine, the reader, which waits for frames and begins their
// requests. The writer runs only while there are answers or pushed frames to write. A
// heartbeat needs no further goroutine; every other request has its own.
//
// The memory of a session does not grow when its client reads slowly. Answers are
// bounded by the limit on requests in flight and by the caller's budget, and
// the writer fetches mail and events
// only when there is room to write them. A client that does not read at all is
// disconnected; its leases run on. The window keeps bulk from delaying heartbeats.
type session struct {
	server    *Server
	ws        *websocket.Conn // for reading only: the writer writes to conn
	conn      net.Conn
	format    *frameFormat // the encoding that the subprotocol names
	requestID string       // X-Request-Id of the handshake, for the log
	openedAt  time.Time
	isGoSDK   bool // see recordRedelivery
	hasParts  bool // the subprotocol is wire.SessionParts

	onRenewed func(backend.RenewalResult) // finishHeartbeat, bound once so that no heartbeat allocates

	wantsMisses atomic.Bool // see wire.MissedMessages

	caller       access.Caller                 // the reader may set its token, before any request begins
	from         netip.Addr                    // the origin.Source of the handshake
	admitted     atomic.Pointer[budget.Caller] // see payer; nil in the lobby
	stopTokenUse func()                        // nil in the lobby; only the reader uses it

	open    context.Context // ends when the session closes, and with it all waits for a budget
	endOpen context.CancelFunc

	reader
	writer      writer
	wakeups     atomic.Uint32  // why the writer has to run; see wakeWriter
	writerDone  sync.WaitGroup // is done when the writer has written its last frame
	workers     sync.WaitGroup // goroutines of requests
	partReaders sync.WaitGroup // goroutines that read parts of snapshots

	mu          sync.Mutex // guards the fields below
	weightFreed sync.Cond  // signalled when usedWeight falls or the session closes
	usedWeight  int        // weight of the requests whose answers are not written yet
	calls       calls
	lastTurn    *ops.Turn     // of the latest command, while it is in flight
	pending     pendingFrames // frames that wait for the writer
	writerTasks []func()      // functions for the writer to call, from callers that must not block
	leases      ownedLeases
	watches     []*watcher
	window      window
	link        linkTest
	requestedAt time.Time    // when the last request arrived, or up to a second before
	keepsLeases bool         // the client has asked to register or renew a lease
	closing     *closeReason // why the session closes; nil while it is open
	released    bool         // by releaseAll
	draining    bool         // true when no further request may begin
}

// pendingFrames are encoded frames that wait to be written.
type pendingFrames struct {
	frames  []byte
	memory  *[]byte      // the pooled buffer that frames is in
	count   int          // number of frames
	weight  int          // weight of the requests that the frames answer
	hold    *budget.Hold // of frames; nil while they are small
	counted int          // bytes in hold
	large   []*largeAnswer
}

// largeAnswer is an answer that is written from its own memory, or piece by piece.
type largeAnswer struct {
	body   codec.Encoded
	size   int
	hold   budget.Hold
	isBulk bool // it counts against the window
}

// countFrames counts frames that are not small against the budget of the caller.
func (c *session) countFrames(p *pendingFrames) {
	if len(p.frames) <= max(budget.Small, p.counted) {
		return
	}
	if p.hold == nil {
		p.hold = new(c.server.Budgets.Replies.For(c.payer()))
	}
	p.counted = cap(p.frames)
	p.hold.Force(p.counted)
}

// payer returns the caller whose budgets the frames of the session count against.
func (c *session) payer() budget.Caller {
	if who := c.admitted.Load(); who != nil {
		return *who
	}
	return budget.Caller{Address: c.caller.Address}
}

// closeReason is the code and text of the close frame that ends a session. With silent,
// no close frame is sent, because the connection is gone or the WebSocket library has
// sent one.
type closeReason struct {
	code   int
	text   string
	silent bool
	// departs says that the client has closed the session, and does not mean to come back.
	departs bool
}

// Error makes a closeReason an error, so that readFrame can return one.
func (e *closeReason) Error() string { return e.text }

const (
	// pingInterval is the time between two pings of the server. A client from which no
	// frame comes for maxSilence is disconnected.
	pingInterval = 15 * time.Second
	maxSilence   = 45 * time.Second
	// drainTimeout is how long a draining session waits for its last answers.
	drainTimeout = 5 * time.Second
	// closeTimeout is how long a client may take to read the close frame.
	closeTimeout = time.Second
	// maxWeight limits the requests in flight. A request weighs 1, and 1 more for each KiB
	// of its frame.
	maxWeight = wire.MaxInFlight
)

// newSession returns a session, whose caller sets the connection.
func newSession(s *Server, format *frameFormat) *session {
	c := &session{server: s, format: format, openedAt: time.Now()}
	c.requestedAt, c.arrival.period = c.openedAt, s.newcomers.add(c.openedAt.Sub(s.started))
	c.weightFreed.L, c.leases.session, c.writer.session = &c.mu, c, c
	c.onRenewed = c.finishHeartbeat
	c.open, c.endOpen = context.WithCancel(context.Background())
	c.wakeups.Store(writerRuns) // until writer.start
	return c
}

// reserveWeight waits until a request of this weight fits under maxWeight, and reserves
// it. While the caller is over its budget, it also waits until the pending frames are being written.
// It returns false when no further request may begin.
func (c *session) reserveWeight(weight int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for (c.usedWeight+weight > maxWeight || c.pending.hold != nil && c.pending.hold.IsOverdrawn()) && c.acceptsRequests() {
		c.weightFreed.Wait()
	}
	if !c.acceptsRequests() {
		return false
	}
	c.usedWeight += weight
	return true
}

// acceptsRequests reports whether requests may begin. The caller holds mu.
func (c *session) acceptsRequests() bool { return c.closing == nil && !c.draining }

// closeWith makes the session close for a reason. The first reason wins.
func (c *session) closeWith(reason *closeReason) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing == nil {
		c.closing = reason
	}
	c.endOpen()
	c.weightFreed.Broadcast()
	c.wakeWriter(wakeFrames)
}

// runOnWriter has the writer call task. Callers that must not wait for the node use it.
func (c *session) runOnWriter(task func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing == nil {
		c.writerTasks = append(c.writerTasks, task)
		c.wakeWriter(wakeFrames)
	}
}

// queueAnswer queues the answer to a request of this weight for the writer.
func (c *session) queueAnswer(payload []byte, weight int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueFrameLocked(c.format.opcode, payload, weight)
}

// queueFrameLocked queues a frame of any opcode. The caller holds mu.
func (c *session) queueFrameLocked(opcode byte, payload []byte, weight int) {
	if c.released { // a heartbeat may be answered after that
		return
	}
	c.pending.borrow()
	c.pending.frames = appendFrame(c.pending.frames, opcode, payload)
	c.pending.count++
	c.pending.weight += weight
	c.countFrames(&c.pending)
	c.wakeWriter(wakeFrames)
}

// pendingBuffers reuses the buffers of pendingFrames.
var pendingBuffers = sync.Pool{New: func() any { return new([]byte) }}

// borrow takes a buffer for the frames from the pool, unless they have one.
func (p *pendingFrames) borrow() {
	if p.memory == nil {
		p.memory = pendingBuffers.Get().(*[]byte)
		p.frames = (*p.memory)[:0]
	}
}

// release frees the memory of frames that were written.
func (p *pendingFrames) release() {
	if p.hold != nil {
		p.hold.Release()
	}
	for _, a := range p.large {
		a.hold.Release()
	}
	if p.memory != nil && cap(p.frames) <= exchange.MaxKept {
		*p.memory = p.frames[:0]
		pendingBuffers.Put(p.memory)
	}
}

// releaseWeight frees the weight of requests whose answers have been written.
func (c *session) releaseWeight(weight int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.usedWeight -= weight
	c.weightFreed.Signal()
}

// releaseAll releases the leases and watches of a session that has closed.
func (c *session) releaseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases.releaseAllLocked()
	for _, w := range c.watches {
		c.releaseWatch(w)
	}
	c.pending.release()
	c.released = true
	c.watches, c.writerTasks, c.pending = nil, nil, pendingFrames{}
}

// logger returns the node's logger with the trace of the request that opened the session.
func (c *session) logger() *slog.Logger { return c.caller.Trace.Logger(c.server.Log) }

// fail logs an internal error and closes the session.
func (c *session) fail(err error) {
	c.logger().Error("session failed", "request_id", c.requestID, "error", err)
	c.closeWith(internalError)
}

var internalError = &closeReason{code: websocket.CloseInternalServerErr, text: "the node failed"}
