package incident

import "github.com/rollcall/rollcall/api/wire"

const (
	// ReservedOpen is how many incidents a namespace may open even when others have used up Config.MaxOpen.
	// All such incidents together are at most as many again.
	ReservedOpen = 20

	// maxFailedLocks limits the incidents of a namespace that holders open by releasing a lock as failed. A
	// program that does not mark its locks as per request may never take those locks again.
	maxFailedLocks = 20
)

// capacity keeps the open incidents and their lists within the limits of a Config.
type capacity struct {
	cfg    *Config
	byNS   map[string]usage
	total  usage
	listed int // the failures that all open incidents list
}

// usage counts the records of undeclared subjects.
type usage struct {
	all   int
	minor int // those of locks, and of subjects that have a healthy instance
	locks int
	hosts int // warnings about per-request locks
	stops int // services whose last server was stopped; they are among the others only after a failure
}

func (u usage) plus(v usage, times int) usage {
	return usage{
		all:   u.all + times*v.all,
		minor: u.minor + times*v.minor,
		locks: u.locks + times*v.locks,
		hosts: u.hosts + times*v.hosts,
		stops: u.stops + times*v.stops,
	}
}

// seenBy returns how many records count against a limit for a new one. Minor records use up no capacity for others.
func (u usage) seenBy(next usage, limit int) int {
	if next.minor > 0 {
		return u.all
	}
	return u.all - min(u.minor, limit)
}

// usage returns how a record of the subject counts.
func (s *subject) usage() usage {
	switch {
	case s.isExpected():
		return usage{}
	case s.isAboutRequests():
		return usage{all: 1, minor: 1, hosts: 1}
	case s.kind == wire.SubjectLock:
		return usage{all: 1, minor: 1, locks: 1}
	case s.count() > 0:
		return usage{all: 1, minor: 1}
	}
	return usage{all: 1}
}

// account brings the counts up to date with the record of a subject.
func (c *capacity) account(s *subject) {
	var now usage
	if s.record != nil && (!s.isStopped() || s.record.warning.hasFailures()) {
		now = s.usage()
	}
	if s.isStopped() {
		now.stops = 1
	}
	if now == s.counted {
		return
	}

	change := now.plus(s.counted, -1)
	s.counted = now
	c.total = c.total.plus(change, 1)

	c.byNS[s.ns] = c.byNS[s.ns].plus(change, 1)
	if c.byNS[s.ns] == (usage{}) {
		delete(c.byNS, s.ns)
	}
}

// admits reports whether a subject may open an incident for a lease with that end.
func (c *capacity) admits(s *subject, end End) bool {
	next := s.usage()
	if next.all == 0 {
		return true
	}
	if next.locks > 0 && end == Failed && c.byNS[s.ns].locks >= maxFailedLocks {
		return false
	}

	own := c.byNS[s.ns].seenBy(next, c.cfg.MaxOpenPer)
	if own >= c.cfg.MaxOpenPer {
		return false
	}

	all := c.total.seenBy(next, c.cfg.MaxOpen)
	if own < ReservedOpen {
		return all < 2*c.cfg.MaxOpen
	}
	return all < c.cfg.MaxOpen
}

// admitsStop reports whether another service of a namespace may stay expected after the stop of its last server.
func (c *capacity) admitsStop(ns string) bool {
	own := c.byNS[ns].stops
	if own < ReservedOpen {
		return c.total.stops < 2*c.cfg.MaxOpen
	}
	return own < c.cfg.MaxOpenPer && c.total.stops < c.cfg.MaxOpen
}

// isExhausted reports whether even the reserve is used up.
func (c *capacity) isExhausted() bool { return c.total.all >= 2*c.cfg.MaxOpen }

// requestHosts returns how many hosts of a namespace have a warning about per-request locks.
func (c *capacity) requestHosts(ns string) int { return c.byNS[ns].hosts }

// countListed counts failures that records begin to list, or with a negative number cease to.
func (c *capacity) countListed(n int) { c.listed += n }

// canList reports whether a record may list another failure.
func (c *capacity) canList(r *record) bool {
	listed := len(r.failures.all())
	switch {
	case listed >= c.cfg.MaxListed:
		return false
	case listed == 0, c.cfg.MaxListedAll == 0, r.isOverflow():
		return true
	}
	return c.listed < c.cfg.MaxListedAll
}

// overflow counts a failure for which a subject can open no incident, and lists the latest ones. The overflow
// is critical once it stands for a subject that is down.
func (e *Engine) overflow(of *subject, l *loss) {
	ns := of.ns
	isForeign := e.capacity.byNS[ns].all == 0 && e.capacity.isExhausted() // there is no space even for this record
	if isForeign {
		ns = wire.DefaultNS
	}

	s := e.subject(key{ns, wire.SubjectNamespace, ns})
	defer s.touch()
	if s.record == nil {
		s.open(wire.IncidentOverflow)
	}
	if of.usage().minor == 0 {
		s.record.outage.force(s)
	}

	if isForeign { // it must not show what another namespace has
		s.countUnlisted(&Failure{isNews: true})
		return
	}

	failures := &s.record.failures
	if !failures.has(l.ID) && len(failures.all()) >= DefaultMaxListed {
		s.unlist(0)
		failures.countUnlisted()
	}
	l.isNews = s.addsToListed(&l.Failure)
	s.list(l)
}
