package session

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// reader is the state of a session's reader, which moves between goroutines and is on one at a
// time. Handling a frame needs a deep stack, which the runtime would not shrink below 8 KiB again.
// So the reader of a session that sends little waits on a new goroutine, with a stack of 2 to 4 KiB.
type reader struct {
	input    *bufio.Reader // from which ws reads
	extended time.Time     // when a frame last extended the read deadline
	frames   int32         // since extended
	wasBusy  bool          // there were busyFrames before extended
	hadFrame bool

	choosesWaits bool // its heartbeats wait only if they ask to, even under a ticket

	arrival arrival
	limited io.LimitedReader // here, so that it is not allocated for each frame
}

// busyFrames is how many frames within a second keep the reader on its goroutine.
const busyFrames = 16

// startReader begins to read frames.
func (c *session) startReader() {
	if c.inLobby() {
		c.enterLobby()
	} else {
		c.beginServing()
	}
	c.ws.SetPingHandler(c.handlePing)
	c.ws.SetPongHandler(c.handlePong)
	c.ws.SetCloseHandler(func(int, string) error { return nil })
	go c.awaitInput()
}

// awaitInput waits for the next message. Peek needs less stack than the library does.
func (c *session) awaitInput() {
	_, _ = c.input.Peek(1) // after an error the next read fails, too
	c.awaitMessage()
}

// awaitMessage lets the library handle pings and pongs until a message begins, and leaves that
// message to a goroutine with a deep stack.
func (c *session) awaitMessage() {
	kind, r, err := c.ws.NextReader()
	c.server.goroutines.Go(func() { c.runReader(kind, r, err) })
}

// runReader reads the frames that have arrived, beginning with a result of NextReader. When the
// session closes, it waits for the writer and all requests, and releases what the session holds.
func (c *session) runReader(kind int, r io.Reader, err error) {
	reason := c.readFrames(kind, r, err)
	if reason == nil {
		go c.awaitInput()
		return
	}
	defer c.endAccess()
	closed := time.Now()
	c.mu.Lock()
	departs := reason.departs && c.acceptsRequests() // else the client only follows the node's lead
	c.mu.Unlock()
	if departs {
		c.server.departures.admitClose(c.server.Gates.Close)
	}
	c.closeWith(reason)
	c.writerDone.Wait()
	if departs {
		c.workers.Wait()
		c.depart(closed)
	}
	c.awaitClientClose()
	c.workers.Wait()
	c.partReaders.Wait() // only after depart, because a part may wait for seconds
	c.releaseAll()
}

// readFrames reads frames and begins their requests. It returns why the session closes, or nil
// when a session that is not busy has no more input.
func (c *session) readFrames(kind int, r io.Reader, err error) (reason *closeReason) {
	defer c.recoverReader(&reason)
	for ; ; kind, r, err = c.ws.NextReader() {
		if err == nil {
			err = c.readFrame(kind, r)
		}
		if err != nil {
			if errors.Is(err, websocket.ErrReadLimit) { // the library tells the client only of some sizes; a second close frame is not sent
				tooBig := websocket.FormatCloseMessage(websocket.CloseMessageTooBig, "")
				_ = c.ws.WriteControl(websocket.CloseMessage, tooBig, time.Now().Add(closeTimeout))
			}
			if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() && c.inLobby() {
				return missingAuth
			}
			return closeReasonFor(err)
		}
		if !c.hadFrame {
			c.hadFrame = true
			if c.inLobby() { // the first frame has not brought the token
				c.closeWith(missingAuth)
			}
		}
		if busy := c.countFrame(); !busy && c.input.Buffered() == 0 {
			return nil
		}
	}
}

// countFrame extends the read deadline at most once per second, and reports whether the session is busy.
func (c *session) countFrame() (busy bool) {
	if now := time.Now(); now.Sub(c.extended) > time.Second {
		c.extended, c.frames, c.wasBusy = now, 0, c.frames >= busyFrames
		c.extendReadDeadline(now)
		c.mu.Lock()
		c.requestedAt = now
		c.mu.Unlock()
	}
	c.frames++
	return c.wasBusy || c.frames >= busyFrames
}

// wasIdle reports whether the present frame follows a pause of more than a second.
func (r *reader) wasIdle() bool { return r.hadFrame && time.Since(r.extended) > 2*time.Second }

// extendReadDeadline gives the client maxSilence from now for its next frame, unless
// the session is closing or has yet to show a token.
func (c *session) extendReadDeadline(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing == nil && !c.inLobby() {
		_ = c.conn.SetReadDeadline(now.Add(maxSilence))
	}
}

// incomingBuffers reuses the buffers that frames are read into.
var incomingBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// readFrame reads one message to its end and handles it.
func (c *session) readFrame(kind int, r io.Reader) error {
	b := incomingBuffers.Get().(*bytes.Buffer)
	defer func() {
		if b.Reset(); b.Cap() <= exchange.MaxKept {
			incomingBuffers.Put(b)
		}
	}()
	hold := c.server.Budgets.Frames.For(c.payer())
	defer hold.Release()
	if err := c.readCounted(b, r, &hold); err != nil {
		return err
	}
	c.server.Metrics.FramesIn.Inc()
	if e := c.handleFrame(kind, b.Bytes()); e != nil {
		return e
	}
	return nil
}

// uncountedFrame is how many bytes of a frame are read without the caller's budget.
const uncountedFrame = 16 << 10

// readCounted reads a message into b. For a long one it reserves the most that it may take, because
// frames that waited for more could block each other. The lobby has a limit of its own.
func (c *session) readCounted(b *bytes.Buffer, r io.Reader, hold *budget.Hold) error {
	c.limited = io.LimitedReader{R: r, N: uncountedFrame}
	if _, err := b.ReadFrom(&c.limited); err != nil || c.limited.N > 0 {
		return err
	}
	if !c.inLobby() && hold.Reserve(c.open, int(c.server.maxFrame())) != nil {
		return overBudgetReason
	}
	_, err := b.ReadFrom(r)
	hold.Force(b.Cap()) // shrink the reservation, since the frame may wait long until the session handles it
	return err
}

// maxFrame returns the size in bytes of the longest frame of an admitted client.
func (s *Server) maxFrame() int64 { return max(wire.MaxFrame, s.Limits.MaxBody) }

// recoverReader turns a panic into a reason to close. It must be deferred.
func (c *session) recoverReader(reason **closeReason) {
	if p := recover(); p != nil {
		c.fail(problem.PanicError(p))
		*reason = internalError
	}
}

// handlePing answers a ping of the client.
func (c *session) handlePing(data string) error {
	c.extendReadDeadline(time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	// A client that sends pings and reads no pongs gets fewer.
	if c.closing == nil && c.pending.count < maxWeight {
		c.queueFrameLocked(framePong, []byte(data), 0)
	}
	return nil
}

// closeReasonFor returns how a session closes after an error of its reader.
func closeReasonFor(err error) *closeReason {
	var e *closeReason
	var closed *websocket.CloseError
	var late net.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.As(err, &closed) && closed.Code == websocket.CloseNoStatusReceived:
		return &closeReason{departs: true}
	case errors.As(err, &closed) && closed.Code != websocket.CloseAbnormalClosure:
		return &closeReason{code: closed.Code, departs: closed.Code == websocket.CloseNormalClosure || closed.Code == websocket.CloseGoingAway}
	case errors.As(err, &late) && late.Timeout():
		return &closeReason{code: websocket.ClosePolicyViolation, text: fmt.Sprintf("the client sent nothing for %v", maxSilence)}
	}
	return &closeReason{silent: true} // the connection is gone, or the library has sent a close frame
}

// maxDiscardTime is how long a client may take to finish a frame after the close frame.
const maxDiscardTime = 10 * time.Second

// awaitClientClose shuts down the sending side and discards input until the client
// closes, or stops sending a long frame for closeTimeout. If the server closed a connection with unread
// input, TCP would reset it, and the client might never see the close frame. Where the
// connection is gone already, awaitClientClose returns at once.
func (c *session) awaitClientClose() {
	if half, ok := c.conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(maxDiscardTime); time.Now().Before(end); {
		_ = c.conn.SetReadDeadline(time.Now().Add(closeTimeout))
		if _, err := io.CopyN(io.Discard, c.conn, conns.WritePieceSize); err != nil {
			return
		}
	}
}
