package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

const (
	// linkSilence is how long a link may stay silent: the node sends a ping every 15 s, so
	// three are missing.
	linkSilence = 45 * time.Second
	// linkDrain is how long a link that takes no more requests waits for outstanding
	// answers.
	linkDrain = 6 * time.Second
	linkQueue = 64 // frames that may wait to be written; further callers wait

	// closeAbandoned is a close code that the node does not take for a leave.
	closeAbandoned = 4000
	closeTimeout   = 500 * time.Millisecond // for writing a close frame
)

var (
	errLinkLeft   = errors.New("the session is moving to another node")
	ErrLinkBroken = errors.New("the connection of the session broke")
)

// Link is one connection of a session. It carries requests, which the node answers in any
// order, and what the node pushes. One goroutine reads from it, another one writes.
type Link struct {
	Node   *Node
	client *Client
	token  *BearerToken // with which the link was opened
	ws     *websocket.Conn
	conn   *batchedConn
	out    chan []byte
	dialed bootclock.Instant // just before the connection was made

	incoming  incoming
	Receiving atomic.Bool // a frame has begun to arrive and is not dispatched yet

	gate    *gate     // keeps the node reading, so that it sees a renewal at once
	delayed Semaphore // limits the heartbeats that the node may delay

	rid   atomic.Uint64 // of the last request
	waits sync.Map      // by rid, a chan linkAnswer of capacity 1 for each caller

	broken       context.Context         // ends with the connection, and has the reason
	leaving      context.Context         // ends when the link takes no more requests
	end          context.CancelCauseFunc // of broken
	stopRequests context.CancelFunc      // ends leaving; those that were sent have linkDrain to be answered
	closing      sync.Once

	mu       sync.Mutex        // guards the fields below
	asked    bootclock.Instant // when a request was sent that has its response, or else dialed
	lastBulk time.Time         // see noteBulk
}

// linkAnswer is the answer to one request.
type linkAnswer struct {
	op    string // wire.OpOK or wire.OpError
	frame []byte
}

func newLink(n *Node, ws *websocket.Conn, conn *batchedConn) *Link {
	l := &Link{
		Node: n, client: n.client, ws: ws, conn: conn, out: make(chan []byte, linkQueue),
		gate: newGate(wire.MaxInFlight, wire.MaxInFlight), delayed: make(Semaphore, maxBackgroundFrames),
	}
	l.broken, l.end = context.WithCancelCause(context.Background())
	l.leaving, l.stopRequests = context.WithCancel(l.broken)
	return l
}

// sendRequest sends a frame and returns its answer. It fails with the cause of ctx's end,
// or with the reason why the link broke. Then it is unknown whether the request took
// effect. asked is a time just before the call.
func (l *Link) sendRequest(ctx context.Context, asked bootclock.Instant, frame func(rid uint64) []byte) (linkAnswer, error) {
	answer, rid := make(chan linkAnswer, 1), l.rid.Add(1)
	l.waits.Store(rid, answer)
	defer l.waits.Delete(rid)

	select {
	case l.out <- frame(rid):
	case <-l.broken.Done():
		return linkAnswer{}, context.Cause(l.broken)
	case <-ctx.Done():
		return linkAnswer{}, context.Cause(ctx)
	}
	select {
	case got := <-answer:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.asked = asked
		return got, nil
	case <-ctx.Done():
		return linkAnswer{}, context.Cause(ctx)
	case <-l.broken.Done():
	}
	select {
	case got := <-answer: // the answer arrived before the link broke
		return got, nil
	default:
		return linkAnswer{}, context.Cause(l.broken)
	}
}

// breakWith closes the link because of err. Only the first call has an effect. Only a client
// that is closed sends a close frame, because the node takes that for a leave.
func (l *Link) breakWith(err error) {
	l.end(err)
	l.closing.Do(func() {
		if errors.Is(context.Cause(l.broken), ErrClosed) {
			l.writeClose(websocket.CloseNormalClosure)
		}
		_ = l.ws.Close()
	})
}

// writeClose sends a close frame, and breaks the connection if that takes too long.
func (l *Link) writeClose(code int) {
	alarm := time.AfterFunc(closeTimeout, func() { _ = l.conn.Close() })
	defer alarm.Stop()
	_ = l.ws.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(code, ""), time.Now().Add(closeTimeout))
	if l.conn.batchSize() > 0 {
		_ = l.conn.flushBatch()
	}
}

// writeFrames writes the frames of requests until the link breaks. Frames that wait at the
// same time are sent in one write.
func (l *Link) writeFrames() {
	for {
		select {
		case frame := <-l.out:
			if err := l.writeBatch(frame); err != nil {
				l.breakWith(fmt.Errorf("%w: %w", ErrLinkBroken, err))
				return
			}
		case <-l.broken.Done():
			return
		}
	}
}

func (l *Link) writeBatch(frame []byte) error {
	l.conn.startBatch()
	for {
		_ = l.ws.SetWriteDeadline(time.Now().Add(writeTimeout))
		if err := l.ws.WriteMessage(websocket.TextMessage, frame); err != nil {
			return err
		}
		if l.conn.batchSize() >= maxBatchWrite {
			return l.conn.flushBatch()
		}
		select {
		case frame = <-l.out:
		default:
			return l.conn.flushBatch()
		}
	}
}

// readFrames reads frames until the link breaks. Every frame, even a ping, shows that the
// node is alive.
func (l *Link) readFrames() {
	l.ws.SetPingHandler(func(data string) error {
		l.extendDeadline()
		_ = l.ws.WriteControl(websocket.PongMessage, []byte(data), time.Now().Add(writeTimeout))
		return nil
	})
	l.ws.SetCloseHandler(func(int, string) error { // the default repeats the code of a proxy that goes away
		l.writeClose(closeAbandoned)
		return nil
	})
	for {
		frame, err := l.readFrame()
		if err == nil {
			err = l.dispatchFrame(frame)
		}
		if err != nil {
			l.breakWith(fmt.Errorf("%w: %w", ErrLinkBroken, err))
			return
		}
	}
}

func (l *Link) extendDeadline() { _ = l.ws.SetReadDeadline(time.Now().Add(linkSilence)) }

// dispatchFrame passes a frame to the caller that waits for it, or to the Listener. It ignores an
// answer for which nobody waits any more.
func (l *Link) dispatchFrame(frame []byte) error {
	if rid, ok := successRID(frame); ok {
		l.deliverAnswer(rid, linkAnswer{wire.OpOK, frame})
		return nil
	}

	var head frameHeader
	if err := json.Unmarshal(frame, &head); err != nil {
		return fmt.Errorf("the frame does not come from a rollcall node: %w", err)
	}
	switch head.Op {
	case wire.OpDraining:
		l.stopRequests()
	case wire.OpOK, wire.OpError:
		if head.RID == nil {
			err := l.problemIn(frame)
			if IsDenied(err) {
				// Not wrapped, because the requests in flight were not refused and may take effect.
				return fmt.Errorf("the node ended the session: %v", err)
			}
			return fmt.Errorf("the node refused a frame: %w", err)
		}
		l.deliverAnswer(*head.RID, linkAnswer{head.Op, frame})
	case wire.OpPart:
		l.noteBulk()
		return l.joinPart(frame)
	default:
		l.noteBulk()
		l.client.session.listener.Pushed(l, head.Op, frame)
	}
	return nil
}

// successRID returns the rid of a frame that begins as nodes write a success. Its caller decodes the
// frame anyway, and the one reader of a link should not do that for all of them first.
func successRID(frame []byte) (uint64, bool) {
	rest, isSuccess := bytes.CutPrefix(frame, []byte(`{"op":"`+wire.OpOK+`","rid":`))
	digits, _, hasFields := bytes.Cut(rest, []byte(","))
	if !isSuccess || !hasFields {
		return 0, false
	}

	rid, err := strconv.ParseUint(string(digits), 10, 64)
	return rid, err == nil
}

func (l *Link) deliverAnswer(rid uint64, a linkAnswer) {
	if wait, ok := l.waits.LoadAndDelete(rid); ok {
		wait.(chan linkAnswer) <- a
	}
}

// requestHeader has the fields of a request's frame that are not in its body.
type requestHeader struct {
	Op      string `json:"op"`
	RID     uint64 `json:"rid"`
	NS      string `json:"ns,omitempty"`
	ID      string `json:"id,omitempty"`
	To      string `json:"to,omitempty"`
	Owner   string `json:"owner,omitempty"`
	Service string `json:"service,omitempty"`
	Key     string `json:"idempotency_key,omitempty"`
	IfNone  string `json:"if_none_match,omitempty"`

	Background bool    `json:"background,omitempty"` // see wire.HeaderBackground
	RTTMS      float64 `json:"rtt_ms,omitempty"`     // see wire.HeaderRTT
}

// frameOf returns the frame that sends a call over a session.
func (c *Client) frameOf(k Call, rid uint64) []byte {
	h := requestHeader{
		Op: k.Op, RID: rid, NS: c.Namespace, ID: k.About, To: k.To.ID, Owner: k.To.Owner, Service: k.To.Service,
		Key: k.Header.Get(HeaderKey), IfNone: k.Header.Get(HeaderIfNone), Background: k.Background > 0, RTTMS: k.RTTMS,
	}
	frame, _ := json.Marshal(h) // never fails
	body := k.Body
	if k.Fields != nil {
		body = k.Fields
	}
	if len(body) > len("{}") {
		frame = append(frame[:len(frame)-1], ',')
		frame = append(frame, body[1:]...)
	}
	return frame
}

// frameHeader has the fields that every frame of the server can have.
type frameHeader struct {
	Op  string  `json:"op"`
	RID *uint64 `json:"rid"` // nil if the server could not read the rid of the request
}

// problemIn returns the problem in an answer whose op is "error".
func (l *Link) problemIn(frame []byte) error {
	var p wire.Problem
	if err := json.Unmarshal(frame, &p); err != nil || p.Code == "" {
		return foreignAnswer(l.Node.Host, fmt.Errorf("%.100q", frame))
	}
	return WithRetryAfter(&p, frameRetryAfter)
}

// writeTimeout is how long one write to a link may take.
const writeTimeout = 10 * time.Second

// batchedConn is a connection that can collect several writes and send them as one. It
// collects from startBatch to flushBatch.
type batchedConn struct {
	net.Conn

	mu   sync.Mutex // guards the fields below, and keeps writes in order
	held bool
	buf  []byte
}

func (g *batchedConn) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.held {
		return g.Conn.Write(b)
	}
	g.buf = append(g.buf, b...)
	return len(b), nil
}

func (g *batchedConn) startBatch() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = true
}

// batchSize returns how many bytes are collected.
func (g *batchedConn) batchSize() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.buf)
}

// flushBatch sends the collected bytes. It frees the buffer if it has grown large.
func (g *batchedConn) flushBatch() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = false
	_ = g.Conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := g.Conn.Write(g.buf)
	if g.buf = g.buf[:0]; cap(g.buf) > maxBatchWrite {
		g.buf = nil
	}
	return err
}

// maxBatchWrite is the size, in bytes, from which a batch is sent. The last frame may
// exceed it.
const maxBatchWrite = 64 << 10

// ReadTime bounds when a node read some messages, which is when their ExpiresInMS began. The client
// cannot tell whether the time in between passed before that, in a long poll, or afterwards, in a buffer.
type ReadTime struct{ Earliest, Latest bootclock.Instant }

// incoming is the frame that a link is receiving. Only the goroutine of readFrames uses it.
type incoming struct {
	read   ReadTime     // when the node can have read a message in the frame
	parts  []byte       // the texts of its parts so far; nil if it does not come in parts
	buffer bytes.Buffer // reused, because most frames are much smaller than a buffer that fits all
}

// readFrame reads the next frame or part. On a thin link that may take longer than linkSilence.
func (l *Link) readFrame() ([]byte, error) {
	l.Receiving.Store(l.incoming.parts != nil)
	l.extendDeadline()
	_, r, err := l.ws.NextReader()
	if err != nil {
		return nil, err
	}

	l.Receiving.Store(true)
	if l.incoming.parts == nil { // a response between the parts says nothing about their age
		// A message follows a response on the connection, so it is newer than the request.
		l.mu.Lock()
		l.incoming.read = ReadTime{l.asked, l.client.Clock.Now()}
		l.mu.Unlock()
	}

	size, buffer := 0, &l.incoming.buffer
	buffer.Reset()
	_, err = buffer.ReadFrom(&transfer.Reader{From: r, OnProgress: func(data []byte) {
		if size += len(data); size > frameBuffer {
			l.extendDeadline()
			l.noteBulk()
		}
	}})

	frame := buffer.Bytes()
	if len(frame) > frameBuffer {
		*buffer = bytes.Buffer{} // an idle link keeps no large buffer
		return frame, err
	}
	return bytes.Clone(frame), err
}

// ReadTimeOf is ReadTime for the push that has just arrived, with its SessionMS. Responses overtake a push that waits for the
// node's window, so its own time counts if that is earlier.
func (l *Link) ReadTimeOf(sessionMS int64) ReadTime {
	read := l.incoming.read
	if stamped := l.dialed.Add(time.Duration(sessionMS) * time.Millisecond); sessionMS > 0 && stamped.At.Before(read.Earliest.At) {
		read.Earliest = stamped
	}
	return read
}

// joinPart adds a part to its frame, and dispatches the frame after the last one.
func (l *Link) joinPart(data []byte) error {
	var part wire.Part
	if err := json.Unmarshal(data, &part); err != nil {
		return fmt.Errorf("the frame does not come from a rollcall node: %w", err)
	}
	if int64(len(l.incoming.parts)+len(part.Text)) > l.client.MaxAnswer {
		return ErrTooLarge
	}

	frame := append(l.incoming.parts, part.Text...) //nolint:gocritic // stored below unless it is complete
	if part.More {
		l.incoming.parts = frame
		return nil
	}
	l.incoming.parts = nil
	return l.dispatchFrame(frame)
}

// noteBulk notes that a push or a piece of a long frame has arrived.
func (l *Link) noteBulk() {
	l.mu.Lock()
	l.lastBulk = time.Now()
	l.mu.Unlock()
	l.Node.noteArriving(l.incoming.read.Latest.At)
}

// isBusySince reports whether the response to a request that was sent at the given time may be
// waiting behind bulk data. Leaving the link would not help: the next node would push them again.
func (l *Link) isBusySince(sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastBulk.After(sent) || l.Receiving.Load() && time.Since(l.lastBulk) < linkDrain || l.client.isCongested()
}
