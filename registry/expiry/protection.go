package expiry

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// Protection is a rule by which the leases of a scope are held instead of expired. It applies
// when more than Threshold of them fell silent within Window, since the cause is then likely
// to be the network or a shared dependency, not each holder. The rule is a setting of the
// leader and is not replicated; see [Tracker.Protect].
//
// The silent leases are those that expired within Window, those that are held and those that
// are due. The population is all live leases and those that expired within Window. A service
// with a Protection of its own does not count for the Protection of its namespace.
type Protection struct {
	NS      string
	Service string // "" for all of the namespace

	Threshold     float64       // fraction of the population, between 0 and 1
	MinPopulation int           // a smaller population is not protected
	MaxHold       time.Duration // longest hold; after it all held leases expire
	Window        time.Duration // how long an expired lease counts; a longer window notices slower losses
	Rate          float64       // held leases that expire each second during a hold; 0: none
	Fallback      bool          // discovery serves the held leases while it finds none that is alive
}

// fallbackNote ends the reason of a hold with Fallback. It equals wire.FallbackNote.
const fallbackNote = "; served while no instance is alive"

// restAfterHold returns for how long no lease is held after a hold that reached MaxHold or was
// released. In that time its leases expire, and then count as silent for a Window.
func (p *Protection) restAfterHold() time.Duration { return max(p.MaxHold, 2*p.Window) }

type serviceName struct{ ns, service string }

func (p *Protection) scope() serviceName { return serviceName{p.NS, p.Service} }

// trips reports whether the number of silent leases is too high for the population.
func (p *Protection) trips(silent, population int) bool {
	return population >= p.MinPopulation && float64(silent) > p.Threshold*float64(population)
}

// heldChecksPerMS is how many held leases of one scope the leader checks in a millisecond, on
// average. The more leases are held, the less often each is checked.
const heldChecksPerMS = 100

// scope is a Protection with its counts.
type scope struct {
	Protection
	expired window
	due     int // leases that are due in this decision and not held
	// The last counts; see Protection.
	silent, population, held int
	tripped                  bool

	tokens   float64   // held leases that may expire now, by Rate
	refilled LeaseTime // when tokens were last added
}

// refill adds tokens by the rate. There are never more than for one second, or one.
func (s *scope) refill(now LeaseTime) {
	s.tokens = min(s.tokens+s.Rate*float64(now-s.refilled)/1000, max(s.Rate, 1))
	s.refilled = now
}

// recheckAfter returns the time until a held lease is checked again.
func (s *scope) recheckAfter() LeaseTime { return max(repeatMS, LeaseTime(s.held/heldChecksPerMS)) }

// newHold returns a Hold of the scope, without leases.
func (s *scope) newHold() Hold {
	return Hold{
		NS:      s.NS,
		Service: s.Service,
		Reason:  s.reason(),
		MaxMS:   uint64(s.MaxHold.Milliseconds()),
		RestMS:  uint64(s.restAfterHold().Milliseconds()),
	}
}

func (s *scope) reason() string {
	subject := "namespace " + s.NS
	if s.Service != "" {
		subject = "service " + s.Service
	}

	reason := fmt.Sprintf("%d of %d leases of %s fell silent within %v", s.silent, s.population, subject, s.Window.Round(time.Millisecond))
	if s.Fallback {
		return reason[:min(len(reason), lease.MaxHoldReason-len(fallbackNote))] + fallbackNote
	}
	return reason
}
