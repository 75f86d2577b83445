package expiry

import (
	"math"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// clearlyMS is the difference between two times, in milliseconds, that neither well kept
// wall clocks nor the commit of a renewal can explain.
const clearlyMS = 1000

// Decision says which overdue leases a serving leader expires, and which it holds instead.
type Decision struct {
	Term        uint64 // in which it serves
	StallMS     uint32 // the longest Tracker.StallOf among the Expirations
	Expirations []Expiration
	Holds       []Hold // one for each scope
}

// Hold has the overdue leases that the Protection of one scope holds.
type Hold struct {
	NS, Service   string
	Reason        string // what the leader has seen
	MaxMS, RestMS uint64 // how long a new hold may last, and how long the scope rests after it
	Leases        []Expiration
}

// Expiration is one lease of a Decision or a Hold, with the times that the leader measured on
// its own lease clock.
type Expiration struct {
	Epoch, Seq uint64
	AgeMS      uint32 // since the last acknowledged grant or renewal
	OverdueMS  uint32 // AgeMS beyond the TTL
}

// decision is an unfinished Decision.
type decision struct {
	Decision
	now     LeaseTime
	cluster uint64 // the cluster time, or somewhat less
	wall    int64  // the wall clock of the cluster, Unix milliseconds
	limit   int
	decided int // leases in Expirations and Holds
}

// Decide decides about the result of ListOverdue. The Decision has at most limit leases.
//
// A lease with Heard is checked again after T/2. A lease of the Decision is overdue
// again after half a second if the proposal had no effect.
func (t *Tracker) Decide(mono time.Duration, limit int, overdue []Overdue) Decision {
	if len(overdue) == 0 || !t.mayDecide(mono) {
		return Decision{}
	}

	d := decision{
		Decision: Decision{Term: t.role.term},
		now:      t.Read(mono),
		cluster:  t.ClusterNow(mono),
		wall:     t.core.Wall + int64(t.sinceEntry(mono)),
		limit:    limit,
	}
	for _, o := range overdue {
		if slot, alive := t.leases.FindEpoch(o.Epoch); alive {
			t.decideOne(slot, o, &d)
		}
	}

	t.decideProtected(&d)
	return d.Decision
}

// decideOne expires an overdue lease, or leaves the decision to the protector. A lease that was
// renewed since it was listed is checked when it is due again.
func (t *Tracker) decideOne(slot uint32, overdue Overdue, d *decision) {
	ttl := t.leases.At(slot).TTL
	at := t.expiryTime(slot, ttl)

	switch {
	case at > d.now:
		t.scheduleCheck(slot, at)
	case overdue.Heard, t.sharesHold(slot, d.now):
		t.scheduleCheck(slot, d.now+t.recheckAfter(slot, ttl))
	case t.protector.protects(slot):
		t.protector.due = append(t.protector.due, slot)
	case d.decided >= d.limit:
		t.scheduleCheck(slot, d.now+tickMS)
	default:
		t.addExpiration(slot, d)
	}
}

// sharesHold reports whether a child must not expire by its own TTL, because its parent is held or
// may be about to be.
func (t *Tracker) sharesHold(slot uint32, now LeaseTime) bool {
	child := t.leases.At(slot)
	parent, alive := t.leases.ParentOf(child)
	if !alive {
		return false
	}

	if child.State == lease.Held || t.leases.At(parent).State == lease.Held {
		return true
	}
	return t.protector.protects(parent) && *t.deadline(parent) <= now
}

// decideProtected decides about all protected leases that are due together. They are
// postponed to the next tick while an earlier decision about protected leases has not been
// applied, and if there are more than the limit.
func (t *Tracker) decideProtected(d *decision) {
	p := &t.protector
	if len(p.due) == 0 {
		return
	}
	defer p.resetCounts()

	pending := p.decisionPending(d.now, t.commits.decisionTimeout())
	if !pending {
		p.countSilent(d.now, d.cluster)
	}

	before := d.decided
	for _, slot := range p.due {
		if pending || d.decided >= d.limit {
			t.scheduleCheck(slot, d.now+tickMS)
			continue
		}
		switch p.decide(slot, d.cluster) {
		case expires:
			t.addExpiration(slot, d)
		case holds:
			t.addHeld(slot, d)
		case waits:
			t.scheduleCheck(slot, d.now+p.scopeOf(p.serviceOf(slot)).recheckAfter())
		}
	}

	if d.decided > before {
		p.awaitDecision(d.lastEpoch(), d.now)
	}
}

func (t *Tracker) addExpiration(slot uint32, d *decision) {
	d.Expirations = append(d.Expirations, t.newExpiration(slot, d))
	d.StallMS = max(d.StallMS, t.StallOf(slot))
}

func (t *Tracker) addHeld(slot uint32, d *decision) {
	h := d.holdOf(t.protector.scopeOf(t.protector.serviceOf(slot)))
	h.Leases = append(h.Leases, t.newExpiration(slot, d))
}

// newExpiration returns the Expiration of a lease, and counts it as decided.
func (t *Tracker) newExpiration(slot uint32, d *decision) Expiration {
	d.decided++
	l := t.leases.At(slot)
	age := t.silentFor(slot, d)

	return Expiration{
		Epoch:     l.Epoch,
		Seq:       l.Seq,
		AgeMS:     clampMS(age),
		OverdueMS: clampMS(max(0, age-LeaseTime(l.TTL))),
	}
}

// silentFor returns the time since the last renewal of a lease. It is for the end record
// only and decides nothing. The lease clock leaves out stalls, and all time before this
// process began. So if the difference of the wall times is clearly longer, that is used.
func (t *Tracker) silentFor(slot uint32, d *decision) LeaseTime {
	counted := max(0, d.now-t.lastRenewal(slot))
	stamped := LeaseTime(d.wall - t.leases.At(slot).Renewed)
	if stamped > counted+clearlyMS {
		return stamped
	}
	return counted
}

// holdOf returns the Hold of a scope, which it adds if there is none. The pointer is valid until the next call.
func (d *decision) holdOf(s *scope) *Hold {
	i := slices.IndexFunc(d.Holds, func(h Hold) bool { return h.NS == s.NS && h.Service == s.Service })
	if i < 0 {
		i = len(d.Holds)
		d.Holds = append(d.Holds, s.newHold())
	}
	return &d.Holds[i]
}

// lastEpoch returns the epoch of the last decision to be applied.
func (d *decision) lastEpoch() uint64 {
	last := d.Expirations
	if n := len(d.Holds); n > 0 {
		last = d.Holds[n-1].Leases
	}
	return last[len(last)-1].Epoch
}

func clampMS(t LeaseTime) uint32 { return uint32(min(t, math.MaxUint32)) }
