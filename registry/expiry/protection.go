package expiry

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Protection is a rule by which the leases of a scope are held instead of buried. It applies
// when more than Threshold of them fell silent within Window, since the cause is then likely
// to be the network or a shared dependency, not each holder. The rule is a setting of the
// judge and is not replicated; see [Replica.Protect].
//
// The silent leases are those that expired within Window, those that are held and those that
// are due. The population is all live leases and those that expired within Window. A service
// with a Protection of its own does not count for the Protection of its namespace.
type Protection struct {
	NS      string
	Service string // "" for all of the namespace

	Threshold     float64       // fraction of the population, between 0 and 1
	MinPopulation int           // a smaller population is not protected
	MaxHold       time.Duration // longest hold; after it all held leases are buried
	Window        time.Duration // how long an expired lease counts; a longer window notices slower losses
	Rate          float64       // held leases that are buried each second during a hold; 0: none
	Fallback      bool          // discovery serves the held leases while it finds none that is alive
}

// fallbackNote ends the reason of a hold with Fallback. It equals wire.FallbackNote.
const fallbackNote = "; served while no instance is alive"

// restAfterHold returns for how long no lease is held after a hold that reached MaxHold or was
// released. In that time its leases are buried, and then count as silent for a Window.
func (p *Protection) restAfterHold() time.Duration { return max(p.MaxHold, 2*p.Window) }

type serviceName struct{ ns, service string }

func (p *Protection) scope() serviceName { return serviceName{p.NS, p.Service} }

// trips tells whether the number of silent leases is too high for the population.
func (p *Protection) trips(silent, population int) bool {
	return population >= p.MinPopulation && float64(silent) > p.Threshold*float64(population)
}

// heldLooks is how many held leases of one scope the judge checks in a millisecond, on
// average. The more leases are held, the less often each is checked.
const heldLooks = 100

// scope is a Protection with its counts.
type scope struct {
	Protection
	expired window
	due     int // leases that are due in this judgement and not held
	// The last counts; see Protection.
	silent, population, held int
	tripped                  bool

	tokens   float64   // held leases that may be buried now, by Rate
	refilled LeaseTime // when tokens were last added
}

// refill adds tokens by the rate. There are never more than for one second, or one.
func (s *scope) refill(now LeaseTime) {
	s.tokens = min(s.tokens+s.Rate*float64(now-s.refilled)/1000, max(s.Rate, 1))
	s.refilled = now
}

// recheckAfter returns the time until a held lease is checked again.
func (s *scope) recheckAfter() LeaseTime { return max(repeatMS, LeaseTime(s.held/heldLooks)) }

// newHold returns a Hold of the scope, without leases.
func (s *scope) newHold() Hold {
	return Hold{
		NS: s.NS, Service: s.Service, Reason: s.reason(),
		MaxMS: uint64(s.MaxHold.Milliseconds()), RestMS: uint64(s.restAfterHold().Milliseconds()),
	}
}

func (s *scope) reason() string {
	whose := "namespace " + s.NS
	if s.Service != "" {
		whose = "service " + s.Service
	}
	reason := fmt.Sprintf("%d of %d leases of %s fell silent within %v", s.silent, s.population, whose, s.Window.Round(time.Millisecond))
	if s.Fallback {
		return reason[:min(len(reason), lease.MaxHoldReason-len(fallbackNote))] + fallbackNote
	}
	return reason
}

// protector tells the judge which due leases to hold: those of a protected scope in which too
// many leases fell silent. It belongs to one replica, and counts the events that this
// replica applies. The holds themselves are in the State.
type protector struct {
	core       *core.State
	leases     *lease.Reader
	contenders Contenders

	scopes  map[serviceName]*scope
	due     []uint32  // leases of protected scopes that are due in this judgement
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
func (d *Tracker) Protect(rules []Protection) {
	d.protector.scopes = make(map[serviceName]*scope, len(rules))
	for _, p := range rules {
		d.protector.scopes[p.scope()] = &scope{Protection: p, expired: newWindow(p.Window)}
	}
}

// HasProtection reports whether Protect has set a rule.
func (d *Tracker) HasProtection() bool { return len(d.protector.scopes) > 0 }

// scopeOf returns the scope that protects the leases of a service, or nil.
func (g *protector) scopeOf(name serviceName) *scope {
	if s := g.scopes[name]; s != nil {
		return s
	}
	return g.scopes[serviceName{ns: name.ns}]
}

func (g *protector) serviceOf(slot uint32) serviceName {
	group := g.leases.Group(g.leases.At(slot).Group)
	return serviceName{group.NS(), group.Service}
}

// protects tells whether a lease belongs to a protected scope. A contender never does: once it
// is overdue it has stopped working, and holding it would only stall its lock.
func (g *protector) protects(slot uint32) bool {
	l := g.leases.At(slot)
	return len(g.scopes) > 0 && g.scopeOf(g.serviceOf(slot)) != nil && !l.IsContender() && l.IsProtectable()
}

// decisionPending tells whether an earlier decision has not been applied yet. Until then the
// leases cannot be counted. If the decision got lost, the guard waits only for timeout.
func (g *protector) decisionPending(now, timeout LeaseTime) bool {
	return g.awaited != 0 && now-g.since < timeout
}

func (g *protector) awaitDecision(epoch uint64, now LeaseTime) { g.awaited, g.since = epoch, now }

// countSilent counts the silent leases of every scope that has due leases.
func (g *protector) countSilent(now LeaseTime, clusterMS uint64) {
	for _, slot := range g.due {
		if s := g.scopeOf(g.serviceOf(slot)); g.leases.At(slot).State != lease.Held {
			s.due++
		}
	}
	for _, slot := range g.due {
		if s := g.scopeOf(g.serviceOf(slot)); s.silent == 0 {
			g.countScope(s, now, clusterMS)
		}
	}
}

// countScope updates the counts of a scope, in which at least one lease is due or held.
func (g *protector) countScope(s *scope, now LeaseTime, clusterMS uint64) {
	living, held := g.countLeases(s)
	expired := s.expired.sum(clusterMS)
	s.silent, s.population, s.held = expired+held+s.due, living+expired, held
	s.tripped = s.trips(s.silent, s.population)
	s.refill(now)
}

// countLeases returns how many protectable leases a scope has, and how many of them are held. The
// scope of a namespace does not include services that have a scope of their own, nor contenders.
func (g *protector) countLeases(s *scope) (living, held int) {
	all := g.leases.TallyOf(s.NS, s.Service)
	living, held = int(all.Protected), int(all.HeldProtected)
	if s.Service != "" {
		return living, held
	}
	living -= g.contenders.ProtectableContenders(s.NS)
	for name := range g.scopes {
		if name.ns == s.NS && name.service != "" {
			own := g.leases.TallyOf(name.ns, name.service)
			living, held = living-int(own.Protected), held-int(own.HeldProtected)
		}
	}
	return living, held
}

// decide decides about one due lease, after countSilent.
func (g *protector) decide(slot uint32, clusterMS uint64) verdict {
	name := g.serviceOf(slot)
	s, h := g.scopeOf(name), g.leases.HoldOf(name.ns, name.service)
	switch held := g.leases.At(slot).State == lease.Held; {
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

// resetCounts clears the due leases and their counts after a judgement.
func (g *protector) resetCounts() {
	for _, slot := range g.due {
		s := g.scopeOf(g.serviceOf(slot))
		s.due, s.silent = 0, 0
	}
	g.due = g.due[:0]
}
