package expiry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// protector tells the leader which due leases to hold: those of a protected scope in which too
// many leases fell silent. It belongs to one replica, and counts the events that this
// replica applies. The holds themselves are replicated state; see package lease.
type protector struct {
	core       *core.State
	leases     *lease.Reader
	contenders Contenders

	scopes  map[serviceName]*scope
	due     []uint32  // leases of protected scopes that are due in this decision
	awaited uint64    // last epoch of a decision that has not been applied, or 0
	since   LeaseTime // when that decision was made
}

// verdict is the decision about a due lease.
type verdict uint8

const (
	expires verdict = iota
	holds
	waits // it is held already, and stays held
)

// Protect sets the rules by which this node holds leases when many fall silent at
// once. Without rules it holds none. Call it once, since it resets the counts of earlier
// rules. Each scope may have one rule, and all fields except Service and Rate must be
// positive.
func (t *Tracker) Protect(rules []Protection) {
	t.protector.scopes = make(map[serviceName]*scope, len(rules))
	for _, rule := range rules {
		t.protector.scopes[rule.scope()] = &scope{Protection: rule, expired: newWindow(rule.Window)}
	}
}

// HasProtection reports whether Protect has set a rule.
func (t *Tracker) HasProtection() bool { return len(t.protector.scopes) > 0 }

// scopeOf returns the scope that protects the leases of a service, or nil.
func (p *protector) scopeOf(name serviceName) *scope {
	if s := p.scopes[name]; s != nil {
		return s
	}
	return p.scopes[serviceName{ns: name.ns}]
}

func (p *protector) serviceOf(slot uint32) serviceName {
	group := p.leases.Group(p.leases.At(slot).Group)
	return serviceName{group.NS(), group.Service}
}

// protects reports whether a lease belongs to a protected scope. A contender never does: once it
// is overdue it has stopped working, and holding it would only stall its lock.
func (p *protector) protects(slot uint32) bool {
	l := p.leases.At(slot)
	inScope := len(p.scopes) > 0 && p.scopeOf(p.serviceOf(slot)) != nil
	return inScope && !l.IsContender() && l.IsProtectable()
}

// decisionPending reports whether an earlier decision has not been applied yet. Until then the
// leases cannot be counted. If the decision got lost, the protector waits only for timeout.
func (p *protector) decisionPending(now, timeout LeaseTime) bool {
	return p.awaited != 0 && now-p.since < timeout
}

func (p *protector) awaitDecision(epoch uint64, now LeaseTime) {
	p.awaited = epoch
	p.since = now
}

// countSilent counts the silent leases of every scope that has due leases.
func (p *protector) countSilent(now LeaseTime, clusterMS uint64) {
	for _, slot := range p.due {
		if s := p.scopeOf(p.serviceOf(slot)); p.leases.At(slot).State != lease.Held {
			s.due++
		}
	}
	for _, slot := range p.due {
		if s := p.scopeOf(p.serviceOf(slot)); s.silent == 0 {
			p.countScope(s, now, clusterMS)
		}
	}
}

// countScope updates the counts of a scope, in which at least one lease is due or held.
func (p *protector) countScope(s *scope, now LeaseTime, clusterMS uint64) {
	living, held := p.countLeases(s)
	expired := s.expired.sum(clusterMS)

	s.silent = expired + held + s.due
	s.population = living + expired
	s.held = held
	s.tripped = s.trips(s.silent, s.population)
	s.refill(now)
}

// countLeases returns how many protectable leases a scope has, and how many of them are held. The
// scope of a namespace does not include services that have a scope of their own, nor contenders.
func (p *protector) countLeases(s *scope) (living, held int) {
	all := p.leases.TallyOf(s.NS, s.Service)
	living, held = int(all.Protected), int(all.HeldProtected)
	if s.Service != "" {
		return living, held
	}

	living -= p.contenders.ProtectableContenders(s.NS)
	for name := range p.scopes {
		if name.ns == s.NS && name.service != "" {
			own := p.leases.TallyOf(name.ns, name.service)
			living -= int(own.Protected)
			held -= int(own.HeldProtected)
		}
	}
	return living, held
}

// decide decides about one due lease, after countSilent.
func (p *protector) decide(slot uint32, clusterMS uint64) verdict {
	name := p.serviceOf(slot)
	s := p.scopeOf(name)
	h := p.leases.HoldOf(name.ns, name.service)
	held := p.leases.At(slot).State == lease.Held

	switch {
	case h != nil && h.HasEnded(clusterMS), !s.tripped:
		return expires
	case !held:
		return holds
	case s.tokens >= 1:
		s.tokens--
		return expires
	}
	return waits
}

// resetCounts clears the due leases and their counts after a decision.
func (p *protector) resetCounts() {
	for _, slot := range p.due {
		s := p.scopeOf(p.serviceOf(slot))
		s.due, s.silent = 0, 0
	}
	p.due = p.due[:0]
}

// isHolding reports whether protection holds the overdue leases of a service.
func (p *protector) isHolding(name serviceName) bool {
	h := p.leases.HoldOf(name.ns, name.service)
	return h != nil && !h.HasEnded(p.core.ClusterMS)
}
