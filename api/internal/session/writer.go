package session

import (
	"errors"
	"os"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// maxPushBytes is the size in bytes at which a write takes no further pushed frames.
// Answers are always written whole.
const maxPushBytes = 64 << 10

// writer writes the frames of a session. Other goroutines queue answers for it. It
// fetches mail and events itself, when there is room to push them. It has a goroutine
// only while it has work, and never more than one.
//
// A push never overtakes the response that opens its lease or watch: a client would ignore it,
// and it is sent only once. A request queues its response before it opens anything, and the
// writer learns what is open only before or in takePending.
type writer struct {
	*session
	task          func() // run, allocated once
	timer         *time.Timer
	timerAt       time.Time                // when timer fires
	drainDeadline time.Time                // when a draining session closes at the latest; else zero
	redeliverAt   time.Time                // when the next nacked message is due; zero if none is known
	retryAt       time.Time                // see retryPushAfter; else zero
	reserved      budget.Hold              // see pushReserve
	writeDeadline time.Time                // the write deadline of conn
	redeliveries  map[*heldLease]time.Time // when mailboxes have a nacked message due
	lost          []endedLease             // leases whose lost frame is still to be pushed
	rewinds       []rewind                 // see answerRewinds
	queuedWatches []*watcher               // watches that may have events
	postponed     []*watcher               // see postponeWatch
	blocked       []*watcher               // watches that wait for the window, in the order of their turns
	hasMore       bool                     // there was no room for all that could be pushed

	keepalive
	pacing
	long     []*longFrame // frames that are sent in parts, in order
	probeDue bool         // see writeProbe

	stalenessMS *uint64 // for the bookmarks of one call of pushEvents; nil until the first
	mailFirst   bool    // it is the turn of mail to be pushed before events
}

// The bits of session.wakeups.
const (
	writerRuns = 1 << iota // or has ended; either way it must not be started
	wakeFrames             // frames, tasks or a reason to close are pending
	wakeEvents
	wakeMail
	wakeTimer
	wakeDrain
)

// wakeWriter makes the writer run. It takes no lock of the session, and does not block.
func (c *session) wakeWriter(why uint32) {
	if c.wakeups.Or(why|writerRuns)&writerRuns == 0 {
		c.server.goroutines.Go(c.writer.task)
	}
}

func (c *session) wakeForEvents() { c.wakeWriter(wakeEvents) }
func (c *session) wakeForMail()   { c.wakeWriter(wakeMail) }

// start lets wakeWriter run the writer.
func (w *writer) start() {
	w.writerDone.Add(1)
	w.task, w.pingAt = w.run, w.server.pingTimeAfter(time.Now())
	w.tickAt = w.pingAt
	w.timer, w.timerAt = time.AfterFunc(time.Until(w.pingAt), func() { w.wakeWriter(wakeTimer) }), w.pingAt
	if !w.wakeups.CompareAndSwap(writerRuns, 0) {
		w.server.goroutines.Go(w.task)
	}
}

// run writes frames until there are none, or the session has closed.
func (w *writer) run() {
	open := false
	defer func() {
		if p := recover(); p != nil {
			w.fail(problem.PanicError(p))
			w.conn.Close()
			open = false
		}
		if !open {
			w.reserved.Release()
			w.releaseLong()
			w.timer.Stop()
			w.writerDone.Done()
		}
	}()
	for {
		w.handleWakeups(w.wakeups.Swap(writerRuns))
		if open = w.writeFrames(); !open {
			return
		}
		if w.setTimer(); !w.hasMore && w.wakeups.CompareAndSwap(writerRuns, 0) {
			return
		}
	}
}

// handleWakeups finds out what there is to push.
func (w *writer) handleWakeups(why uint32) {
	if why&wakeDrain != 0 && w.drainDeadline.IsZero() {
		w.startDraining()
	}
	if why&wakeEvents != 0 {
		w.queueWatches()
	}
	if why&wakeMail != 0 {
		w.markNotified()
	}
	if why&wakeTimer != 0 {
		w.handleTimer()
	}
}

// writeFrames takes pending answers, adds pushed frames, and writes them all at once. It
// returns false when the session has closed.
func (w *writer) writeFrames() (open bool) {
	w.runTasks()
	w.answerRewinds()
	out, closing := w.takePending()
	if closing == nil {
		w.appendPushed(&out)
	}
	flushed := out.count+len(out.frames) == 0 || w.flush(&out) // also frees the weight of responses that wait in w.long
	if out.release(); !flushed {
		w.closeWith(&closeReason{silent: true})
		w.conn.Close() // ends the reader, too
		return false
	}
	reason := w.checkClosing()
	if reason != nil {
		w.sendClose(reason)
	}
	return reason == nil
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
	w.takeLeaseChangesLocked()
	if out.count > 0 {
		w.queueBookmarksLocked()
	}

	w.postponePingLocked() // now, so that the timer does not fire for nothing
	if w.closing != nil && w.closing.silent {
		out.release()
		out = pendingFrames{}
	}
	return out, w.closing
}

// appendPushed appends pushed frames while there is room. Events and mail take turns at
// being first, so that neither has to wait for all of the other.
func (w *writer) appendPushed(out *pendingFrames) {
	w.hasMore = false
	out.borrow()
	w.paceAnswers(out)

	n := 0
	out.frames, n = w.pushEndedLeases(out.frames)
	out.count += n

	sources := [...]func([]byte) ([]byte, int){w.pushEvents, w.pushMail}
	if w.mailFirst {
		sources[0], sources[1] = sources[1], sources[0]
	}
	pushed := 0
	for _, source := range sources {
		out.frames, n = source(out.frames)
		pushed += n
	}
	if pushed > 0 { // a write that pushes nothing does not use up a turn
		out.count, w.mailFirst = out.count+pushed, !w.mailFirst
	}

	out.frames = w.pushParts(out.frames)
	w.countFrames(out)
	w.reserved.Release()
}

// pushReserve is reserved while the writer fetches what it pushes: maxPushBytes, and one of the
// largest events.
const pushReserve = 512 << 10

// retryPushAfter is the pause after the caller's budget did not admit a push. The writer does not
// wait for the budget, because it also sends the responses to heartbeats.
const retryPushAfter = 100 * time.Millisecond

// reservePush reports whether the caller's budget admits frames that are not small.
func (w *writer) reservePush() bool {
	if !w.reserved.IsEmpty() {
		return true
	}
	w.reserved = w.server.Budgets.Replies.For(w.payer())
	return w.reserved.TryReserve(pushReserve)
}

// mayPush reports whether n more bytes may be appended to b. If not, the writer runs again soon.
func (w *writer) mayPush(b []byte, n int) bool {
	if len(b)+n <= budget.Small || w.reservePush() {
		return true
	}
	w.postponePush(b)
	return false
}

// postponePush makes the writer run again: when b is written, or after a pause if it is empty.
func (w *writer) postponePush(b []byte) {
	if len(b) > 0 {
		w.hasMore = true
	} else if w.retryAt.IsZero() {
		w.retryAt = time.Now().Add(retryPushAfter)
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
	err := w.writeProbe()
	// Large responses go first: one may grant leases for which out.frames has mail.
	for i := 0; i < len(out.large) && err == nil; i++ {
		err = w.writeLarge(out.large[i])
	}
	if err == nil {
		_, err = w.Write(out.frames)
	}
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
		w.writeDeadline = w.server.alignTime(end.Add(deadlineStep), deadlineStep)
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
	if w.closing == nil && w.draining && (w.usedWeight == 0 && len(w.long) == 0 || time.Until(w.drainDeadline) <= 0) {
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

// setTimer sets the timer to the first time at which something is due.
func (w *writer) setTimer() {
	next := w.pingAt
	for _, at := range [...]time.Time{w.tickAt, w.drainDeadline, w.redeliverAt, w.retryAt, w.waiveAt} {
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
	w.timerAt, w.retryAt, w.waiveAt = time.Time{}, time.Time{}, time.Time{}
	w.keepAlive(now)
	if !w.redeliverAt.IsZero() && !now.Before(w.redeliverAt) {
		w.markDueMailboxes(now)
	}
}

// startDraining tells the client to open a session on another node. Requests that were
// read before are still answered.
func (w *writer) startDraining() {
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
