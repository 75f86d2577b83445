package incident

import "github.com/rollcall/rollcall/api/wire"

// takeoverWindowMS is the time within which three takeovers of an id are a failure.
const takeoverWindowMS = 10 * 60_000

// takeovers has the last two times at which a live id registered again.
type takeovers struct{ earlier, latest int64 }

// causeOf returns the failure that the end of a lease is, or "".
func (e *Engine) causeOf(c *Change) string {
	if c.End >= Expired {
		return wire.IncidentDied
	}
	if !isTakeover(c) {
		return ""
	}

	past := e.takeovers.get(c.NS, c.ID)
	e.takeovers.put(c.NS, c.ID, takeovers{earlier: past.latest, latest: e.now}, e.now)
	if past.earlier != 0 && e.now-past.earlier <= takeoverWindowMS {
		return wire.IncidentCrashLoop
	}
	return ""
}

// isTakeover reports whether a running instance has registered again, without having left.
func isTakeover(c *Change) bool {
	if c.End != Replaced || c.Details.WithParent {
		return false
	}
	return !c.Before.Pinged && c.Before.State != Idle
}

// isCrash reports whether a transition shows that a process has died. Takeovers do not if the lease has sent no
// heartbeat, because some clients register in place of one.
func isCrash(t *transition) bool {
	return t.cause != "" && (t.change.End != Replaced || t.change.Details.Renewed)
}
