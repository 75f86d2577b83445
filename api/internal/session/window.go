package session

import (
	"cmp"
	"strconv"
	"time"
)

const (
	minWindow = 16 << 10 // a third of a second at 400 kbit/s
	maxWindow = 1 << 20
	// maxQueueing is how long the bytes of a window should wait in the network, beyond a round trip.
	maxQueueing = 300 * time.Millisecond
)

// window limits the bytes of people events that the client has not received yet. A write succeeds as
// long as kernels and proxies have buffers, which hold many seconds of a thin link. So the session
// sends a ping behind its events, and takes the pong as their receipt. The zero value is ready for use.
type window struct {
	size          int // 0 for minWindow
	sent, acked   uint64
	pinged        uint64 // sent at the last ping, which is its payload
	began, pingAt time.Time
	roundTrip     time.Duration // the shortest wait for a pong
}

func (w *window) limit() uint64 { return uint64(max(w.size, minWindow)) }
func (w *window) isFull() bool  { return w.sent-w.acked >= w.limit() }

// add counts bytes that are being written, and reports whether a ping must follow them.
func (w *window) add(n int, now time.Time) (ping bool) {
	if w.sent == w.acked {
		w.began = now
	}
	w.sent += uint64(n)
	if ping = w.pinged == w.acked && w.sent-w.acked >= w.limit()/2; ping {
		w.pinged, w.pingAt = w.sent, now
	}
	return ping
}

// payload returns the payload of any ping, since a client may respond only to the last of several.
func (w *window) payload() []byte {
	if w.pinged == w.acked {
		return nil
	}
	return strconv.AppendUint(nil, w.pinged, 10)
}

// ack takes a pong, and reports whether it is the awaited one. The size then follows the rate of delivery.
func (w *window) ack(payload string, now time.Time) bool {
	if payload == "" || payload != string(w.payload()) {
		return false
	}
	waited := max(now.Sub(w.pingAt), time.Microsecond)
	w.roundTrip = min(cmp.Or(w.roundTrip, waited), waited)
	perSecond := float64(w.pinged-w.acked) / max(now.Sub(w.began), waited).Seconds()
	w.size = int(min(perSecond*(maxQueueing+2*w.roundTrip).Seconds(), float64(2*w.limit()), maxWindow))
	w.acked, w.began = w.pinged, now
	return true
}

// isStuck reports whether the client has owed a pong for too long.
func (w *window) isStuck(now time.Time) bool {
	return w.pinged != w.acked && now.Sub(w.pingAt) > maxSilence
}

// handlePong opens the window.
func (c *session) handlePong(payload string) error {
	now := time.Now()
	c.extendReadDeadline(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.window.ack(payload, now) && c.closing == nil {
		if c.window.add(0, now) {
			c.queueFrameLocked(framePing, c.window.payload(), 0)
		}
		c.wakeForEvents()
	}
	return nil
}

// appendWindowPing counts the last n bytes of b against the window, and appends a ping if one is due.
func (c *session) appendWindowPing(b []byte, n int) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.window.add(n, time.Now()) {
		return appendFrame(b, framePing, c.window.payload())
	}
	return b
}
