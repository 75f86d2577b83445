package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/expiry"
)

// A takeover is a planned handover if the old holder has drained, or is heard from afterwards. Otherwise that holder
// was killed, which is a failure once its silence has lasted for a TTL; see kill.go. A loop of takeovers is a failure
// at once, and needs neither that wait nor heartbeats.

const (
	// loopTakeovers takeovers of an id within takeoverWindowMS are a loop.
	loopTakeovers    = 3
	takeoverWindowMS = 10 * 60_000
)

// takeover is a new registration of a live id.
type takeover struct {
	at    int64  // 0 for none
	epoch uint64 // of the lease that it has ended
}

// takeovers has the latest takeovers of an id that may have been unplanned, the latest first.
type takeovers [loopTakeovers]takeover

// causeOf returns the failure that the end of a lease is, or "".
func (e *Engine) causeOf(c *Change) string {
	if c.Before.isWatcher() {
		return ""
	}

	e.suspects.follow(c)
	if c.End >= Expired {
		return wire.IncidentDied
	}
	if !isTakeover(c) {
		return ""
	}

	t := takeover{at: e.now, epoch: c.Details.Epoch}
	if e.fateOf(t) == expiry.FateAlive {
		return ""
	}
	if e.countTakeover(c, t) == loopTakeovers {
		return wire.IncidentCrashLoop
	}

	if e.started && c.Before.State == Healthy && e.mayBeKill(t) {
		e.suspects.add(e, c, t)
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

// countTakeover adds a takeover to those of its id, and returns how many of them are recent and may have been unplanned.
func (e *Engine) countTakeover(c *Change, t takeover) int {
	past := e.takeovers.get(c.NS, c.ID)
	counted := slices.DeleteFunc(past[:], func(earlier takeover) bool {
		isRecent := earlier.at != 0 && e.now-earlier.at <= takeoverWindowMS
		return !isRecent || e.fateOf(earlier) == expiry.FateAlive
	})

	latest := takeovers{t}
	n := 1 + copy(latest[1:], counted)
	e.takeovers.put(c.NS, c.ID, latest, e.now)
	return n
}

func (e *Engine) fateOf(t takeover) expiry.Fate {
	if e.cfg.Fate == nil {
		return expiry.FateUnknown
	}
	return e.cfg.Fate(t.epoch)
}

func (e *Engine) mayBeKill(t takeover) bool {
	fate := e.fateOf(t)
	return fate == expiry.FatePending || fate == expiry.FateKilled
}

// isCrash reports whether a transition shows that a process has died. Takeovers do not if the lease has sent no
// heartbeat, because some clients register in place of one.
func isCrash(t *transition) bool {
	return t.cause != "" && (t.change.End != Replaced || t.change.Details.Renewed)
}
