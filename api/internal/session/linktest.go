package session

import (
	"context"
	"time"
)

const (
	// A link is slow if the padding takes slowPadding to cross it: below about 600 kbit/s.
	// The padding takes less than a second at 64 kbit/s, and the threshold exceeds a delayed TCP ack.
	paddingFrames = 48
	paddingFrame  = 125 // bytes, the most that a pong may have
	slowPadding   = 80 * time.Millisecond
	// fastWindow takes a fast link less than a second. It saves more round trips than the test costs.
	fastWindow = 64 << 10

	linkTestTimeout  = 3 * time.Second // for a client that ignores pings
	linkTestInterval = time.Minute

	// The payloads of the pings around the padding.
	beforePadding = "["
	afterPadding  = "]"
)

// linkTest finds out whether a link is slow before a long list or snapshot is sent, because a frame
// cannot be shortened once it has begun. It sends two pings with unsolicited pongs between
// them. The time between the responses depends on neither the round trip nor the data ahead.
type linkTest struct {
	wasSlow   bool            // the last result
	running   context.Context // nil before the first test
	end       context.CancelFunc
	firstPong time.Time // zero unless the second one is awaited
	repeatAt  time.Time // zero until the test has its result
}

// isSlow also reports a test that has timed out between its pongs.
func (t *linkTest) isSlow() bool { return t.wasSlow || !t.firstPong.IsZero() && t.running.Err() != nil }

// beginLinkTest starts a test if bulk of this size would be shortened on a slow link, and there is
// no recent result. It returns a channel that is closed when the test ends, or nil if none runs.
func (c *session) beginLinkTest(size int) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	onlyReads := !c.hasParts && !c.keepsLeases // it has no heartbeats to protect
	if onlyReads || size <= int(c.window.limit()) {
		return nil
	}

	t := &c.link
	if t.running == nil || !t.repeatAt.IsZero() && time.Now().After(t.repeatAt) {
		t.running, t.end = context.WithTimeout(c.open, linkTestTimeout)
		t.repeatAt = time.Time{}

		c.queueFrameLocked(framePing, []byte(beforePadding), 0)
		for range paddingFrames {
			c.queueFrameLocked(framePong, make([]byte, paddingFrame), 0)
		}
		c.queueFrameLocked(framePing, []byte(afterPadding), 0)
	}
	if t.running.Err() != nil {
		return nil
	}
	return t.running.Done()
}

// ack takes a pong, and reports whether it has proved the link fast.
func (t *linkTest) ack(payload string, now time.Time) (isFast bool) {
	switch {
	case t.running == nil:
	case payload == beforePadding:
		t.firstPong = now
	case payload == afterPadding:
		// A client may respond only to the last of the pings that it has read together.
		t.wasSlow = !t.firstPong.IsZero() && now.Sub(t.firstPong) >= slowPadding
		t.firstPong, t.repeatAt = time.Time{}, now.Add(linkTestInterval)
		t.end()
		return !t.wasSlow
	}
	return false
}
