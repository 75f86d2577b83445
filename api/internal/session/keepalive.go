package session

import (
	"time"

	"github.com/gorilla/websocket"
)

// pingStep is how much earlier than after pingInterval a ping may be; see alignTime.
const pingStep = 250 * time.Millisecond

// keepalive is the writer's schedule of pings and bookmarks. Under wire.SessionParts, the response to a
// request replaces a ping, and the bookmarks go with it. That saves a browser two fifths of its packets.
type keepalive struct {
	pingAt  time.Time // when the next ping is due
	tickAt  time.Time // when the window and the watches are due their next tick
	tickDue bool      // the watches get their tick with the next write
}

func (s *Server) pingTimeAfter(t time.Time) time.Time {
	return s.alignTime(t.Add(pingInterval), pingStep)
}

// handlePingTime sends the ping that is due, unless a request has postponed it.
func (w *writer) handlePingTime(now time.Time) {
	w.mu.Lock()
	w.pingAt = w.server.pingTimeAfter(w.requestedAt)
	pings := !w.hasParts || !w.pingAt.After(now) || w.window.awaitsPong()
	if pings {
		w.pingAt = w.server.pingTimeAfter(now)
		w.queueFrameLocked(framePing, w.window.payload(), 0)
	}
	if pings || !now.Before(w.tickAt) {
		w.tickAt, w.tickDue = w.server.pingTimeAfter(now), true
		w.window.tick()
	}
	stuck := w.window.required && w.window.isStuck(now)
	w.mu.Unlock()

	if stuck {
		w.server.Metrics.SlowSessions.Inc()
		w.closeWith(&closeReason{code: websocket.ClosePolicyViolation, text: "the client does not respond to pings"})
	}
}

// queueBookmarks is called before a write that is needed anyway.
func (w *writer) queueBookmarks() {
	if w.tickDue {
		w.tickDue = false
		w.queueWatches(true)
	}
}
