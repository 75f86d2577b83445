package session

import (
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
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

// keepAlive sends a ping if one is due that no request has postponed. Nothing postpones a tick.
func (w *writer) keepAlive(now time.Time) {
	w.mu.Lock()
	w.postponePingLocked()
	pings := !now.Before(w.pingAt)
	if pings {
		w.pingAt = w.server.pingTimeAfter(now)
		w.queueFrameLocked(framePing, w.window.payload(), 0)
	}

	ticks := pings || !now.Before(w.tickAt)
	if ticks {
		w.tickAt, w.tickDue = w.server.pingTimeAfter(now), true
		w.window.tick()
	}
	stuck := ticks && w.window.required && w.window.isStuck(now)
	w.mu.Unlock()

	// Bookmarks can wait for a write, but the news that this node is stale cannot.
	if ticks && !pings && w.server.CheckQuiet(wire.Unknown) != nil {
		w.mu.Lock()
		w.queueBookmarksLocked()
		w.mu.Unlock()
	}
	if stuck {
		w.server.Metrics.SlowSessions.Inc()
		w.closeWith(&closeReason{code: websocket.ClosePolicyViolation, text: "the client does not respond to pings"})
	}
}

// postponePingLocked moves the next ping behind the latest request. The caller holds mu.
func (w *writer) postponePingLocked() {
	if !w.hasParts || w.window.awaitsPong() {
		return
	}
	if postponed := w.server.pingTimeAfter(w.requestedAt); postponed.After(w.pingAt) {
		w.pingAt = postponed
	}
}

// queueBookmarksLocked gives the watches the tick that is due, usually before a write that is needed
// anyway. The caller holds mu.
func (w *writer) queueBookmarksLocked() {
	if w.tickDue {
		w.tickDue = false
		w.queueWatchesLocked(true)
	}
}
