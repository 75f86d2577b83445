package incident

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// A fleet is a service whose minimum counts devices. Only its size matters: no device fails, unless its id is declared.
// A large fleet changes all the time, so its outage pages again only when the shortage has doubled. With a minimum of
// 1,000, an outage that has paged at 990 does so again at 980, 960, 920 and so on, and when no device is left.

// census counts the jobs and the devices of a service. They matter only to a minimum, but that can be declared at any
// time. A census is much cheaper than a subject, which is evaluated after each change.
type census struct {
	jobs, devices int

	// The rest is kept only while the service is declared.
	declared    *subject
	enoughSince int64 // when devices last reached the minimum
	roseAt      int64 // when a device last arrived
}

// censuses has the census of each service that is declared, or has a job or a device.
type censuses map[key]*census

// of returns the census of a service, which it creates if need be.
func (cs censuses) of(service key) *census {
	c := cs[service]
	if c == nil {
		c = new(census)
		cs[service.clone()] = c // the strings may share the memory of an event
	}
	return c
}

// forgetIfEmpty deletes the census of a service if it has nothing to say.
func (cs censuses) forgetIfEmpty(service key, c *census) {
	if c.jobs == 0 && c.devices == 0 && c.declared == nil {
		delete(cs, service)
	}
}

// attach has the census of a service report to its subject, whose minimum has just been declared.
func (cs censuses) attach(s *subject) {
	c := cs.of(s.key)
	c.declared = s
	c.enoughSince = s.now()
	c.roseAt = s.now()

	s.members.census = c
	s.raiseMakeup(s.presentMakeup())
}

// detach undoes attach.
func (cs censuses) detach(s *subject) {
	if c := s.members.census; c != nil {
		s.members.census = nil
		c.declared = nil
		cs.forgetIfEmpty(s.key, c)
	}
}

// reachedAt returns since when a declared service has had at least n devices, or a later time.
func (c *census) reachedAt(n int) int64 {
	if n == c.declared.minimum() {
		return c.enoughSince
	}
	return c.roseAt
}

// add adds jobs and devices to a service. It returns the subject of the service if that is declared, and otherwise nil.
func (cs censuses) add(service key, jobs, devices int) *subject {
	if service == (key{}) {
		return nil
	}

	c := cs.of(service)
	c.jobs += jobs
	c.devices += devices

	s := c.declared
	if s == nil {
		cs.forgetIfEmpty(service, c)
		return nil
	}

	if devices > 0 {
		c.roseAt = s.now()
		if c.devices == s.minimum() {
			c.enoughSince = s.now()
		}
	}
	s.raiseMakeup(s.presentMakeup())
	s.touch()
	return s
}

// serviceOfKind returns the service of a healthy lease of a kind, and the zero key for any other lease.
func serviceOfKind(ns string, l *Lease, kind lease.Kind) key {
	if l.Kind != kind || l.State != Healthy {
		return key{}
	}
	return serviceKey(ns, l.Service)
}

// countJob follows a job that joins or leaves a service.
func (e *Engine) countJob(c *Change) {
	from := serviceOfKind(c.NS, &c.Before, lease.Job)
	to := serviceOfKind(c.NS, &c.After, lease.Job)
	if from != to {
		e.censuses.add(from, -1, 0)
		e.censuses.add(to, 1, 0)
	}
}

// Screen counts the devices of a change. It then removes the leases that have an owner from the change, unless their id
// is declared or has an open incident. Call it before Apply, if a lease has an owner. It calls details only for a device
// that leaves a declared fleet.
func (e *Engine) Screen(c *Change, details func() Details) {
	from := serviceOfKind(c.NS, &c.Before, lease.Device)
	to := serviceOfKind(c.NS, &c.After, lease.Device)
	e.moveDevice(c, from, to, details)

	own := e.subjects[key{c.NS, wire.SubjectInstance, c.ID}]
	switch {
	case own != nil && own.isExpected():
		own.countAsDevice(c, details)
		return
	case own != nil && own.record != nil:
		return
	}

	if c.Before.HasOwner() {
		c.Before, c.End = Lease{}, NotEnded
	}
	if c.After.HasOwner() {
		c.After = Lease{}
	}
}

// countAsDevice follows a declared id, which is a device whoever owns it. It does not go by c.Before, because a
// declaration can be ahead of the changes.
func (s *subject) countAsDevice(c *Change, details func() Details) {
	from, to := serviceKey(s.ns, s.declaration.fleet), serviceOfKind(s.ns, &c.After, lease.Presence)
	s.declaration.fleet = strings.Clone(to.name)
	s.engine.moveDevice(c, from, to, details)
}

// moveDevice moves the device of a change from one service to another. Either key may be zero. details is nil if no
// lease has changed.
func (e *Engine) moveDevice(c *Change, from, to key, details func() Details) {
	if from == to {
		return
	}

	if s := e.censuses.add(from, 0, -1); s.isFleet() && details != nil {
		t := &transition{change: *c, before: Lease{State: Healthy, Service: from.name}}
		t.change.Details = details()
		e.Locate(c.NS, c.ID, c.Before, &t.change.Details)
		s.followAbsence(t)
	}
	if s := e.censuses.add(to, 0, 1); s.isFleet() {
		s.followAbsence(&transition{change: *c, after: c.After})
	}
}

// devices returns how many devices of a declared service are online.
func (s *subject) devices() int {
	if s.members.census == nil {
		return 0
	}
	return s.members.census.devices
}

// isFleet reports whether the subject, which may be nil, has a minimum that counts devices.
func (s *subject) isFleet() bool { return s != nil && s.members.makeup == ofDevices && s.minimum() > 0 }

// hasFallen reports whether the subject has lost enough since its last evaluation to tell a chat.
func (s *subject) hasFallen() bool {
	last := s.record.counts.healthy
	if s.count() >= last {
		return false
	}
	return !s.isFleet() || last >= s.minimum() || s.hasDoubledShortage(s.record.outage.latest.Low)
}

// hasDoubledShortage reports whether a fleet lacks twice as many devices as it did at a count, or has lost the last.
func (s *subject) hasDoubledShortage(low int) bool {
	count, minimum := s.count(), s.minimum()
	if count == 0 {
		return low > 0
	}
	return minimum-count >= 2*(minimum-low)
}
