package session

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// pacing is the writer's view of the window, as of its last call of admitBulk.
type pacing struct {
	pieceSize int       // see window.pieceSize
	wholeSize int       // see bulkSizeLocked
	waiveAt   time.Time // see window.waivedAt; zero unless bulk waits for it
}

// admitBulk reports whether the window has capacity. If not, a pong or the timer wakes the writer.
func (w *writer) admitBulk() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.pacing = pacing{pieceSize: w.window.pieceSize(), wholeSize: w.bulkSizeLocked()}
	if !w.window.isFull() {
		return true
	}

	at := w.window.waivedAt()
	if at.IsZero() || time.Now().Before(at) {
		w.waiveAt = at
		return false
	}
	w.pieceSize, w.wholeSize = maxWindow, 0
	return true
}

// admitPush is admitBulk for mail and events, which must not overtake a frame that is in parts.
func (w *writer) admitPush() bool { return len(w.long) == 0 && w.admitBulk() }

// bulkSizeLocked returns the size in bytes to which pages of lists and parts of snapshots are
// shortened, or 0 if they are not. A client may take a short page for the whole list, so this happens
// only on a link that has proved slow. Parts are not enough there: a long frame holds back all mail
// and events, fills the caller's budget, and outlasts the timeout of a list.
func (c *session) bulkSizeLocked() int {
	if !c.link.isSlow() {
		return 0
	}
	return int(c.window.limit())
}

// keepsLeases reports whether an op registers or renews leases.
func keepsLeases(op string) bool {
	switch op {
	case wire.OpHeartbeat, wire.OpHeartbeats, wire.OpRegister, wire.OpRegistrations, wire.OpJoin:
		return true
	}
	return false
}

// countBulk counts n bytes that are being written against the window, and appends a ping to b if one is due.
func (w *writer) countBulk(b []byte, n int) []byte {
	if n == 0 {
		return b
	}
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	if w.window.add(n, now) {
		b = appendFrame(b, framePing, w.window.payload())
	}
	w.probeDue = w.window.beginProbe(now) || w.probeDue
	return b
}

// writeProbe writes the window's probe if it is due.
func (w *writer) writeProbe() error {
	if !w.probeDue {
		return nil
	}
	w.probeDue = false
	_, err := w.Write(appendFrame(nil, framePing, []byte(probePayload)))
	return err
}

// handlePong opens the window.
func (c *session) handlePong(payload string) error {
	now := time.Now()
	c.extendReadDeadline(now)
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closing != nil {
		return nil
	}
	wasFull := c.window.isFull()
	if c.link.ack(payload, now) {
		c.window.size = max(c.window.size, fastWindow)
	} else if !c.window.ack(payload, now) {
		return nil
	}
	if c.window.add(0, now) {
		c.queueFrameLocked(framePing, c.window.payload(), 0)
	}
	if wasFull {
		c.wakeWriter(wakeFrames)
	}
	return nil
}
