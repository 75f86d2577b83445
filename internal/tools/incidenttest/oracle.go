package incidenttest

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// The oracle knows what the script did, and what the receivers got. Its clock stands still without a leader.

// outage is a time during which a thing really had too few healthy instances.
type outage struct {
	from, to int64 // to is 0 while it lasts
	owed     int64 // for how long the cluster has known of it, without an excuse
}

// observe keeps the outages of a thing up to date, once per second.
func (c *checker) observe(t *thing) {
	short := len(t.healthy()) < max(t.minimum, 1) && (t.Kind != wire.SubjectLock || t.minimum > 0)
	if lasts := len(t.outages) > 0 && t.outages[len(t.outages)-1].to == 0; short && !lasts {
		t.outages = append(t.outages, &outage{from: c.Wall})
	} else if lasts && !short {
		t.outages[len(t.outages)-1].to = c.Wall
	}
	c.observeSteadiness(t)
}

// checkOutagesArrive: an outage longer than its grace reaches each receiver that names it, unless all of it is silenced.
func (c *checker) checkOutagesArrive(t *thing) {
	for _, o := range t.outages {
		unnoticed := slices.ContainsFunc(t.mishaps, func(m *mishap) bool { return m.silent && c.Wall <= m.seenAt })
		if o.to == 0 && (unnoticed || c.isAllSilenced(t) || t.excuseAt > o.from-minute) {
			o.owed = 0
		} else if o.to == 0 || o.owed > t.grace+second {
			o.owed += second
		}
		for _, r := range c.inboxes {
			heard := slices.ContainsFunc(r.Heard, func(h Heard) bool { return h.Subject == t.Subject && h.at >= o.from })
			if due := t.grace + r.delay; o.owed == due && r.names(t, o) && !heard && !r.awaitsEnd(t, o.from) {
				c.fail(t.Subject, "%s has been down since %d s, and %s has heard nothing", t.Name, (o.from-Dawn)/second, r.Receiver)
			}
		}
	}
}

// awaitsEnd reports whether the receiver's last news of a thing is bad, and the thing had not been well for long
// between that news and a time.
func (b *Inbox) awaitsEnd(t *thing, until int64) bool {
	for _, h := range slices.Backward(b.Heard) {
		if h.Subject != t.Subject || b.incidents[h.ID].Outcome != "" {
			continue
		}
		for at := h.at; at < until; at += second {
			if t.lasting(Calm+DefaultTTL+second, at, 0) >= t.required() {
				return false
			}
		}
		return true
	}
	return false
}

// isAllSilenced is false if no silence touches the thing, or if the last change was the loss of an instance without one.
func (c *checker) isAllSilenced(t *thing) bool {
	return c.Wall < c.silencedUntil[t.Name] || slices.ContainsFunc(t.procs, c.isSilenced) && (t.lastLost == nil || c.isSilenced(t.lastLost))
}

func (c *checker) isSilenced(p *proc) bool {
	return c.Wall < max(c.silencedUntil[p.id], c.silencedUntil[p.machine])
}

// checkMessageIsTrue: nothing critical is sent without an outage, and no end is announced while it lasts.
func (c *checker) checkMessageIsTrue(t *thing, r *Inbox, h Heard) {
	recent, last := h.at-r.delay-maxLeaderless, len(t.outages)-1
	lasts := last >= 0 && t.outages[last].to == 0 && t.outages[last].from < recent-DefaultTTL
	switch critical := h.Severity != wire.SeverityWarning; {
	case h.Outcome == "" && critical && !h.old && !c.gaps && t.troubleAt < recent:
		c.fail(t.Subject, "%s was paged without an outage: %s", r.Receiver, h.Summary)
	case lasts && (h.Outcome == wire.OutcomeRecovered || h.Outcome == wire.OutcomeFinished):
		c.fail(t.Subject, "the outage lasts, but %s was told that %s", r.Receiver, h.Summary)
	}
}
