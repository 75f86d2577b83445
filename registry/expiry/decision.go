package expiry

import (
	"math"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/expiry/internal/wheel"
	"github.com/rollcall/rollcall/registry/lease"
)

// clearlyMS is the difference between two times, in milliseconds, that neither well kept
// wall clocks nor the commit of a renewal can explain.
const clearlyMS = 1000

// Overdue is a lease that is past its deadline here and about which the judge
// decides next. See [Replica.Suspects].
type Overdue struct {
	Epoch, Seq uint64
	// Heard says that a renewal beyond Seq was received and is not committed yet. The
	// caller of Replica.Due sets it.
	Heard bool
}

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

// decision is an unfinished Decision.
type decision struct {
	Decision
	now     LeaseTime
	cluster uint64 // the cluster time, or somewhat less
	wall    int64  // the wall clock of the cluster, Unix milliseconds
	limit   int
	decided int // leases in Expirations and Holds
}

// listOverdue lists the parked leases that are due. limit does not apply to protected
// leases, since the guard has to count all that are due. Each lease is checked again after
// repeatMS, also if the caller drops the list.
func (d *Tracker) listOverdue(w *wheel.Wheel, mono time.Duration, limit int) (list []Overdue) {
	if !d.mayDecide(mono) {
		return nil
	}
	now, delay := d.Read(mono), d.commits.delay()
	for looked := 0; looked < dueWork && limit > 0; looked++ {
		slot, ok := w.Parked()
		if !ok {
			break
		}
		l := d.leases.At(slot)
		if at := d.expiryTime(slot, l.TTL); at+delay > now {
			d.scheduleCheck(slot, max(at, now+min(delay, delayedCheckMS)))
			continue
		}
		d.scheduleCheck(slot, now+repeatMS)
		list = append(list, Overdue{Epoch: l.Epoch, Seq: l.Seq})
		if !d.protector.protects(slot) {
			limit--
		}
	}
	return list
}

// Decide decides about the result of ListOverdue. The Decision has at most limit leases.
//
// A lease with Heard is checked again after T/2. A lease of the Decision is overdue
// again after half a second if the proposal had no effect.
func (d *Tracker) Decide(mono time.Duration, limit int, overdue []Overdue) Decision {
	if len(overdue) == 0 || !d.mayDecide(mono) {
		return Decision{}
	}

	s := decision{
		Decision: Decision{Term: d.role.term},
		now:      d.Read(mono),
		cluster:  d.ClusterNow(mono),
		wall:     d.core.Wall + int64(d.sinceEntry(mono)),
		limit:    limit,
	}
	for _, o := range overdue {
		if slot, alive := d.leases.FindEpoch(o.Epoch); alive {
			d.decideOne(slot, o, &s)
		}
	}
	d.decideProtected(&s)
	return s.Decision
}

// decideOne buries a suspect, or leaves the decision to the guard. A suspect that was
// renewed since it was listed is checked when it is due again.
func (d *Tracker) decideOne(slot uint32, suspect Overdue, s *decision) {
	ttl := d.leases.At(slot).TTL
	switch at := d.expiryTime(slot, ttl); {
	case at > s.now:
		d.scheduleCheck(slot, at)
	case suspect.Heard, d.sharesHold(slot, s.now):
		d.scheduleCheck(slot, s.now+d.recheckAfter(slot, ttl))
	case d.protector.protects(slot):
		d.protector.due = append(d.protector.due, slot)
	case s.decided >= s.limit:
		d.scheduleCheck(slot, s.now+tickMS)
	default:
		d.addExpiration(slot, s)
	}
}

// decideProtected decides about all protected leases that are due together. They are
// postponed to the next tick while an earlier decision about protected leases has not been
// applied, and if there are more than the limit.
func (d *Tracker) decideProtected(s *decision) {
	g := &d.protector
	if len(g.due) == 0 {
		return
	}
	defer g.resetCounts()
	late := g.decisionPending(s.now, d.commits.decisionTimeout())
	if !late {
		g.countSilent(s.now, s.cluster)
	}
	before := s.decided
	for _, slot := range g.due {
		if late || s.decided >= s.limit {
			d.scheduleCheck(slot, s.now+tickMS)
			continue
		}
		switch g.decide(slot, s.cluster) {
		case expires:
			d.addExpiration(slot, s)
		case holds:
			d.addHeld(slot, s)
		case waits:
			d.scheduleCheck(slot, s.now+g.scopeOf(g.serviceOf(slot)).recheckAfter())
		}
	}
	if s.decided > before {
		g.awaitDecision(s.lastEpoch(), s.now)
	}
}

func (d *Tracker) addExpiration(slot uint32, s *decision) {
	s.Expirations = append(s.Expirations, d.newExpiration(slot, s))
	s.StallMS = max(s.StallMS, d.StallOf(slot))
}

// StallOf returns for how many milliseconds this node stalled since a lease was last renewed.
func (d *Tracker) StallOf(slot uint32) uint32 {
	return clampMS(d.pauses.stalledSince(d.lastRenewal(slot)))
}

func (d *Tracker) addHeld(slot uint32, s *decision) {
	h := s.holdOf(d.protector.scopeOf(d.protector.serviceOf(slot)))
	h.Leases = append(h.Leases, d.newExpiration(slot, s))
}

// newExpiration returns the Burial of a lease, and counts it as decided.
func (d *Tracker) newExpiration(slot uint32, s *decision) Expiration {
	s.decided++
	l := d.leases.At(slot)
	age := d.silentFor(slot, s)
	return Expiration{Epoch: l.Epoch, Seq: l.Seq, AgeMS: clampMS(age), OverdueMS: clampMS(max(0, age-LeaseTime(l.TTL)))}
}

// lastRenewal returns when a lease was granted, renewed or loaded here.
func (d *Tracker) lastRenewal(slot uint32) LeaseTime {
	ttl := d.leases.At(slot).TTL
	return d.deadlineAt(slot, d.now()) - LeaseTime(ttl)
}

// silentFor returns the time since the last renewal of a lease. It is for the certificate
// only and decides nothing. The lease clock leaves out stalls, and all time before this
// process began. So if the difference of the wall times is clearly longer, that is used.
func (d *Tracker) silentFor(slot uint32, s *decision) LeaseTime {
	counted := max(0, s.now-d.lastRenewal(slot))
	stamped := LeaseTime(s.wall - d.leases.At(slot).Renewed)
	if stamped > counted+clearlyMS {
		return stamped
	}
	return counted
}

// holdOf returns the Hold of a scope, which it adds if there is none. The pointer is valid until the next call.
func (s *decision) holdOf(sc *scope) *Hold {
	i := slices.IndexFunc(s.Holds, func(h Hold) bool { return h.NS == sc.NS && h.Service == sc.Service })
	if i < 0 {
		i = len(s.Holds)
		s.Holds = append(s.Holds, sc.newHold())
	}
	return &s.Holds[i]
}

// lastEpoch returns the epoch of the last decision to be applied.
func (s *decision) lastEpoch() uint64 {
	burials := s.Expirations
	if n := len(s.Holds); n > 0 {
		burials = s.Holds[n-1].Leases
	}
	return burials[len(burials)-1].Epoch
}

func clampMS(t LeaseTime) uint32 { return uint32(min(t, math.MaxUint32)) }

// Expiration is one lease of an Expire or a Hold, with the times that the judge measured on
// its own lease clock.
type Expiration struct {
	Epoch, Seq uint64
	AgeMS      uint32 // since the last acknowledged grant or renewal
	OverdueMS  uint32 // AgeMS beyond the TTL
}

// ListOverdue returns the leases about which Due would decide now: all that a Protection
// covers, and at most max others. The caller sets Heard for those with a waiting renewal,
// for which it need not lock this replica, and passes the list to Due. The work is bounded,
// so call it after every Tick. A caller may drop the list: its leases are suspects again
// after half a second.
func (d *Tracker) ListOverdue(mono time.Duration, max int) []Overdue {
	contenders := d.ListOverdueContenders(mono, max)
	return append(contenders, d.listOverdue(d.wheel, mono, max-len(contenders))...)
}

// ListOverdueContenders is Suspects for only the holders and waiters of locks.
func (d *Tracker) ListOverdueContenders(mono time.Duration, max int) []Overdue {
	return d.listOverdue(d.locks, mono, max)
}

// sharesHold reports whether a child must not expire by its own TTL, because its parent is held or
// may be about to be.
func (d *Tracker) sharesHold(slot uint32, now LeaseTime) bool {
	parent, alive := d.leases.ParentOf(d.leases.At(slot))
	return alive && (d.leases.At(slot).State == lease.Held || d.leases.At(parent).State == lease.Held || d.protector.protects(parent) && *d.deadline(parent) <= now)
}
