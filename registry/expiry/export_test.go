package expiry

const (
	DelayTicks    = delayTicks
	ExpiryShare   = expiryShare
	MaxAheadMS    = maxAheadMS
	MaxCommitTime = maxCommitTime
	RepeatMS      = repeatMS
	StallsKept    = stallsKept
	TickWork      = tickWork
	WaryFor       = waryFor
)

func (t *Tracker) Node() string { return t.node }

// CountScheduled returns the number of leases in the wheel.
func (t *Tracker) CountScheduled() int { return t.wheel.Len() }

// CountPings returns the number of pinged leases outside the wheel.
func (t *Tracker) CountPings() int { return t.pings.Len() }

// CountScope returns how many live and recently expired leases count for the Protection of a service.
func (t *Tracker) CountScope(ns, service string) (living, expired int) {
	s := t.protector.scopeOf(serviceName{ns, service})
	living, _ = t.protector.countLeases(s)
	return living, s.expired.sum(t.core.ClusterMS)
}

// IsProtected reports whether a Protection covers a lease.
func (t *Tracker) IsProtected(slot uint32) bool { return t.protector.protects(slot) }
