package session

import (
	"errors"
	"os"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/notify"
)

// maxPushBytes is the size in bytes at which a write takes no further pushed frames.
// Answers are always written whole.
const maxPushBytes = 64 << 10

// writer writes the frames of a session. Other goroutines queue answers for it. It
// fetches mail and events itself, when there is room to push them.
type writer struct {
	*session
	serverClosing <-chan struct{} // closed when the server closes its sessions; nil once draining
	timer         *time.Timer
	timerAt       time.Time                // when timer fires
	pingAt        time.Time                // when the next ping is due
	drainDeadline time.Time                // when a draining session closes at the latest; else zero
	redeliverAt   time.Time                // when the next nacked message is due; zero if none is known
	writeDeadline time.Time                // the write deadline of conn
	redeliveries  map[*heldLease]time.Time // when mailboxes have a nacked message due
	queuedWatches []*watcher               // watches that may have events
	hasMore       bool                     // there was no room for all that could be pushed

	stalenessMS *uint64 // for the bookmarks of one call of pushEvents; nil until the first
	mailFirst   bool    // mail was pushed before events the last time
}

// runWriter writes frames until the session closes.
func (c *session) runWriter() {
	defer close(c.writerDone)
	now := time.Now()
	w := &writer{session: c, serverClosing: c.server.sessions.Done, timer: time.NewTimer(pingInterval), pingAt: now.Add(pingInterval)}
	defer w.timer.Stop()
	defer func() {
		if p := recover(); p != nil {
			c.fail(problem.PanicError(p))
			c.conn.Close()
		}
	}()
	w.writeFrames()
}

// writeFrames is the loop of the writer: it takes pending answers, adds pushed frames,
// writes them all at once, and waits for more.
func (w *writer) writeFrames() {
	for {
		w.runTasks()
		out, closing := w.takePending()
		if closing == nil {
			w.appendPushed(&out)
		}
		busy := len(out.frames) > 0
		flushed := !busy || w.flush(&out)
		if out.release(); !flushed {
			w.closeWith(&closeReason{silent: true})
			w.conn.Close() // ends the reader, too
			return
		}
		if reason := w.checkClosing(); reason != nil {
			w.sendClose(reason)
			return
		}
		w.awaitWork(busy || w.hasMore)
	}
}

// runTasks calls the functions that other goroutines left to the writer.
func (w *writer) runTasks() {
	w.mu.Lock()
	tasks := w.writerTasks
	w.writerTasks = nil
	w.mu.Unlock()
	for _, task := range tasks {
		task()
	}
}

// takePending returns all pending frames, and the reason if the session is closing. A
// client to which no close frame is sent gets no other frames either.
func (w *writer) takePending() (out pendingFrames, reason *closeReason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	out, w.pending = w.pending, pendingFrames{}
	if w.closing != nil && w.closing.silent {
		out.frames = out.frames[:0]
	}
	return out, w.closing
}

// appendPushed appends pushed frames while there is room. Events and mail take turns at
// being first, so that neither has to wait for all of the other.
func (w *writer) appendPushed(out *pendingFrames) {
	w.hasMore = false
	out.borrow()
	sources := [...]func([]byte) ([]byte, int){w.pushEndedLeases, w.pushEvents, w.pushMail}
	if w.mailFirst = !w.mailFirst; w.mailFirst {
		sources[1], sources[2] = sources[2], sources[1]
	}
	for _, source := range sources {
		n := 0
		out.frames, n = source(out.frames)
		out.count += n
	}
}

// appendPushedFrame appends one pushed frame. If body cannot be encoded, the session
// closes.
func (w *writer) appendPushedFrame(b []byte, body any) ([]byte, int) {
	payload, err := w.format.encode(body)
	if err != nil {
		w.fail(err)
		return b, 0
	}
	return appendFrame(b, w.format.opcode, payload), 1
}

// flush writes frames, and releases the weight of their requests.
// It returns false if the client is gone or reads too slowly.
func (w *writer) flush(out *pendingFrames) bool {
	err := conns.WritePieces(out.frames, w.setWriteDeadline, w.conn.Write)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		w.server.Metrics.SlowSessions.Inc()
	}
	w.server.Metrics.FramesOut.Add(float64(out.count))
	w.releaseWeight(out.weight)
	return err == nil
}

// deadlineStep is how much later than necessary the write deadline is set. Setting it
// costs a good part of a small write, so it is moved at most this often.
const deadlineStep = time.Second

// setWriteDeadline makes a write fail at end, or up to deadlineStep later. While the
// session drains, no write may last longer than closeTimeout after drainDeadline.
func (w *writer) setWriteDeadline(end time.Time) error {
	switch last := w.drainDeadline.Add(closeTimeout); {
	case !w.drainDeadline.IsZero() && end.After(last):
		w.writeDeadline = last
	case !end.After(w.writeDeadline):
		return nil
	default:
		w.writeDeadline = end.Add(deadlineStep)
	}
	return w.conn.SetWriteDeadline(w.writeDeadline)
}

// checkClosing returns why the session closes once it does and all pending frames are
// written, or else nil. A draining session closes when no request is in flight, or at
// drainDeadline.
func (w *writer) checkClosing() *closeReason {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending.count > 0 {
		return nil
	}
	if w.closing == nil && w.draining && (w.usedWeight == 0 || time.Until(w.drainDeadline) <= 0) {
		w.closing = &closeReason{code: websocket.CloseGoingAway, text: "this node is shutting down"}
		w.weightFreed.Broadcast()
	}
	return w.closing
}

// sendClose sends the close frame, and gives the client closeTimeout to close its side.
func (w *writer) sendClose(reason *closeReason) {
	if !reason.silent && !w.flush(&pendingFrames{frames: appendFrame(nil, frameClose, closePayload(reason.code, reason.text)), count: 1}) {
		w.conn.Close()
		return
	}
	_ = w.conn.SetReadDeadline(time.Now().Add(closeTimeout))
}

// awaitWork waits until there may be something to write. With busy, it returns at once.
func (w *writer) awaitWork(busy bool) {
	w.setTimer()
	mail, watches := w.notifications()
	if busy {
		notify.Wake(w.wake)
	}
	select {
	case <-w.wake:
	case <-w.serverClosing:
		w.startDraining()
	case <-watches:
		w.queueWatches(false)
	case <-mail:
		w.markNotified()
	case <-w.timer.C:
		w.handleTimer()
	}
}

// setTimer sets the timer to the first time at which something is due.
func (w *writer) setTimer() {
	next := w.pingAt
	for _, at := range [...]time.Time{w.drainDeadline, w.redeliverAt} {
		if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	if next != w.timerAt {
		w.timerAt = next
		w.timer.Reset(time.Until(next))
	}
}

// handleTimer sends a ping if one is due, and finds the mailboxes with messages due.
func (w *writer) handleTimer() {
	now := time.Now()
	w.timerAt = time.Time{}
	if !now.Before(w.pingAt) {
		w.pingAt = now.Add(pingInterval)
		w.mu.Lock()
		w.queueFrameLocked(framePing, nil, 0)
		w.mu.Unlock()
		w.queueWatches(true)
	}
	if !w.redeliverAt.IsZero() && !now.Before(w.redeliverAt) {
		w.markDueMailboxes(now)
	}
}

// startDraining tells the client to open a session on another node. Requests that were
// read before are still answered.
func (w *writer) startDraining() {
	w.serverClosing = nil
	w.drainDeadline = time.Now().Add(drainTimeout)
	payload, err := w.format.encode(struct {
		Op string `json:"op"`
	}{wire.OpDraining})
	if err != nil {
		w.fail(err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.draining = true
	w.queueFrameLocked(w.format.opcode, payload, 0)
	w.weightFreed.Broadcast()
}
