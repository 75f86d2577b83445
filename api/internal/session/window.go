package session

import (
	"cmp"
	"strconv"
	"time"
)

const (
	initialWindow = 16 << 10 // two seconds at 64 kbit/s
	minWindow     = 2 << 10
	maxWindow     = 2 << 20
	// maxQueueing is how long the bytes of a window should wait in the network, beyond a round trip.
	maxQueueing = 300 * time.Millisecond

	// probePayload is the payload of the ping that goes ahead of a session's first bulk. Its pong
	// shows the round trip of an empty link, and that the client responds to pings at all.
	probePayload = "0"
	// firstPongTimeout is how long a client that need not respond to pings has for its first pong.
	firstPongTimeout = 5 * time.Second
)

// window limits the bulk that the client has not received yet: mail, events, snapshots and lists.
// Responses to heartbeats wait behind those bytes. A write succeeds as long as kernels and proxies
// have buffers, which hold minutes of a thin link. So the session sends a ping behind its bulk, and
// takes the pong as the receipt. The zero value is ready for use.
type window struct {
	size          int // 0 for initialWindow
	sent, acked   uint64
	pinged        uint64 // sent at the last ping, which is its payload
	sentAtTick    uint64 // see tick
	began, pingAt time.Time
	probeAt       time.Time
	roundTrip     time.Duration // the shortest wait for a pong; 0 before the first

	// required says that the client has asked for a feature that needs pongs. Any other client
	// may be a program that ignores pings, so the window is waived while its pong is overdue.
	required bool
}

func (w *window) limit() uint64    { return uint64(cmp.Or(w.size, initialWindow)) }
func (w *window) isFull() bool     { return w.sent-w.acked >= w.limit() }
func (w *window) awaitsPong() bool { return w.pinged != w.acked }

// pieceSize returns the size in bytes of the pieces into which bulk is cut. Browsers see only whole
// frames, and take a long wait for one as a dead connection.
func (w *window) pieceSize() int { return max(int(w.limit())/4, minWindow) }

// add counts bytes that are being written, and reports whether a ping must follow them.
func (w *window) add(n int, now time.Time) (ping bool) {
	if w.sent == w.acked {
		w.began = now
	}
	w.sent += uint64(n)

	if ping = !w.awaitsPong() && w.sent-w.acked >= w.limit()/2; ping {
		w.pinged, w.pingAt = w.sent, now
	}
	return ping
}

// beginProbe reports whether the probe has to precede the current write. It returns true once, when
// the session's bulk reaches minWindow: less bulk needs no probe, and a later probe would wait behind it.
func (w *window) beginProbe(now time.Time) bool {
	if w.sent < minWindow || !w.probeAt.IsZero() {
		return false
	}
	w.probeAt = now
	return true
}

// payload returns the payload of any ping, since a client may respond only to the last of several.
func (w *window) payload() []byte {
	if !w.awaitsPong() {
		return nil
	}
	return strconv.AppendUint(nil, w.pinged, 10)
}

// ack takes a pong, and reports whether it is the awaited one. The size then follows the rate of delivery.
func (w *window) ack(payload string, now time.Time) bool {
	if payload == probePayload && !w.probeAt.IsZero() {
		w.noteWait(now.Sub(w.probeAt))
	}
	if payload == "" || payload != string(w.payload()) {
		return false
	}

	waited := w.noteWait(now.Sub(w.pingAt))
	fitting := func(took time.Duration) float64 {
		return float64(w.pinged-w.acked) * (maxQueueing + 2*w.roundTrip).Seconds() / took.Seconds()
	}
	// A low rate may only mean that there was little to send. So the window falls below its
	// initial size only if the pong was slow, too. Adding minWindow keeps one more frame in flight
	// on a thin link: 8,000 bytes per second and a round trip of 0.1 s give 4,000 + 2,048 bytes.
	size := max(fitting(max(now.Sub(w.began), waited)), min(fitting(waited), initialWindow-minWindow)) + minWindow
	w.size = int(min(size, float64(2*w.limit()), maxWindow))
	w.acked, w.began = w.pinged, now
	return true
}

// noteWait records the wait for a pong, and returns it as a positive duration.
func (w *window) noteWait(waited time.Duration) time.Duration {
	waited = max(waited, time.Microsecond)
	w.roundTrip = min(cmp.Or(w.roundTrip, waited), waited)
	return waited
}

// tick is called every pingInterval. After a quiet interval it shrinks a large window, because the
// link may have become slower.
func (w *window) tick() {
	if w.sent-w.sentAtTick < initialWindow && !w.awaitsPong() && w.size > initialWindow {
		w.size, w.acked, w.pinged = 0, w.sent, w.sent
	}
	w.sentAtTick = w.sent
}

// isStuck reports whether the client has owed a pong for too long.
func (w *window) isStuck(now time.Time) bool {
	return w.awaitsPong() && now.Sub(w.pingAt) > maxSilence
}

// waivedAt returns when a full window stops holding bulk back, or zero if it never does.
func (w *window) waivedAt() time.Time {
	switch {
	case w.required:
		return time.Time{}
	case w.roundTrip == 0:
		return w.pingAt.Add(firstPongTimeout)
	}
	return w.pingAt.Add(maxSilence)
}
