package registry

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/rollcall/rollcall/registry/wheel"
)

// clearlyMS is the difference between two times, in milliseconds, that neither well kept
// wall clocks nor the commit of a renewal can explain.
const clearlyMS = 1000

// Suspect is a lease that is past its deadline here and about which the judge
// decides next. See [Replica.Suspects].
type Suspect struct {
	Epoch, Seq uint64
	// Heard says that a renewal beyond Seq was received and is not committed yet. The
	// caller of Replica.Due sets it.
	Heard bool
}

// judgement collects the decisions of one call of Due.
type judgement struct {
	now     LeaseTime
	cluster uint64 // the cluster time, or somewhat less
	wall    int64  // the wall clock of the cluster, Unix milliseconds
	limit   int
	expire  Expire
	holds   []*Hold // one for each scope
	decided int     // leases in expire and holds
}

// mayJudge tells whether this node may decide about leases at mono.
func (d *Deadlines) mayJudge(mono time.Duration) bool {
	return d.role.judging && d.pauses.mayBury() && !d.clock.behind(mono)
}

// listSuspects lists the parked leases that are due. limit does not apply to protected
// leases, since the guard has to count all that are due. Each lease is checked again after
// repeatMS, also if the caller drops the list.
func (d *Deadlines) listSuspects(w *wheel.Wheel, mono time.Duration, limit int) (list []Suspect) {
	if !d.mayJudge(mono) {
		return nil
	}
	now, delay := d.read(mono), d.commits.delay()
	for looked := 0; looked < dueWork && limit > 0; looked++ {
		slot, ok := w.Parked()
		if !ok {
			break
		}
		epoch, seq, ttl := d.leases(slot)
		if at := d.burialTime(slot, ttl); at+delay > now {
			d.scheduleCheck(slot, max(at, now+min(delay, delayedCheckMS)))
			continue
		}
		d.scheduleCheck(slot, now+repeatMS)
		list = append(list, Suspect{Epoch: epoch, Seq: seq})
		if !d.guard.protects(slot) {
			limit--
		}
	}
	return list
}

// decideSuspects adds to s the suspects that are to be buried now and those that are to be
// held.
func (d *Deadlines) decideSuspects(mono time.Duration, suspects []Suspect, s *judgement) {
	if !d.mayJudge(mono) {
		return
	}
	s.now, s.expire.Term = d.read(mono), d.role.term
	for _, suspect := range suspects {
		if slot, alive := d.guard.state.leases.FindEpoch(suspect.Epoch); alive {
			d.decideSuspect(slot, suspect, s)
		}
	}
	d.decideProtected(s)
}

// decideSuspect buries a suspect, or leaves the decision to the guard. A suspect that was
// renewed since it was listed is checked when it is due again.
func (d *Deadlines) decideSuspect(slot uint32, suspect Suspect, s *judgement) {
	_, _, ttl := d.leases(slot)
	switch at := d.burialTime(slot, ttl); {
	case at > s.now:
		d.scheduleCheck(slot, at)
	case suspect.Heard, d.sharesHold(slot, s.now):
		d.scheduleCheck(slot, s.now+d.recheckAfter(slot, ttl))
	case d.guard.protects(slot):
		d.guard.due = append(d.guard.due, slot)
	case s.decided >= s.limit:
		d.scheduleCheck(slot, s.now+tickMS)
	default:
		d.addBurial(slot, s)
	}
}

// decideProtected decides about all protected leases that are due together. They are
// postponed to the next tick while an earlier decision about protected leases has not been
// applied, and if there are more than the limit.
func (d *Deadlines) decideProtected(s *judgement) {
	g := d.guard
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
		case buries:
			d.addBurial(slot, s)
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

func (d *Deadlines) addBurial(slot uint32, s *judgement) {
	s.expire.Burials = append(s.expire.Burials, d.newBurial(slot, s))
	s.expire.StallMS = max(s.expire.StallMS, d.stallOf(slot))
}

// stallOf returns for how many milliseconds this node stalled since a lease was last renewed.
func (d *Deadlines) stallOf(slot uint32) uint32 {
	return clampMS(d.pauses.stalledSince(d.lastRenewal(slot)))
}

func (d *Deadlines) addHeld(slot uint32, s *judgement) {
	h := s.holdOf(d.guard.scopeOf(d.guard.serviceOf(slot)))
	h.Burials = append(h.Burials, d.newBurial(slot, s))
}

// newBurial returns the Burial of a lease, and counts it as decided.
func (d *Deadlines) newBurial(slot uint32, s *judgement) Burial {
	s.decided++
	epoch, seq, ttl := d.leases(slot)
	age := d.silentFor(slot, s)
	return Burial{Epoch: epoch, Seq: seq, AgeMS: clampMS(age), OverdueMS: clampMS(max(0, age-LeaseTime(ttl)))}
}

// lastRenewal returns when a lease was granted, renewed or loaded here.
func (d *Deadlines) lastRenewal(slot uint32) LeaseTime {
	_, _, ttl := d.leases(slot)
	return d.deadlineAt(slot, d.now()) - LeaseTime(ttl)
}

// silentFor returns the time since the last renewal of a lease. It is for the certificate
// only and decides nothing. The lease clock leaves out stalls, and all time before this
// process began. So if the difference of the wall times is clearly longer, that is used.
func (d *Deadlines) silentFor(slot uint32, s *judgement) LeaseTime {
	counted := max(0, s.now-d.lastRenewal(slot))
	stamped := LeaseTime(s.wall - d.guard.state.leases.At(slot).Renewed)
	if stamped > counted+clearlyMS {
		return stamped
	}
	return counted
}

// holdOf returns the Hold of a scope in this judgement, which it makes if there is none.
func (s *judgement) holdOf(sc *scope) *Hold {
	for _, h := range s.holds {
		if h.NS == sc.NS && h.Service == sc.Service {
			return h
		}
	}
	h := sc.newHold(s.expire.Term)
	s.holds = append(s.holds, h)
	return h
}

// lastEpoch returns the epoch of the last decision to be applied.
func (s *judgement) lastEpoch() uint64 {
	burials := s.expire.Burials
	if n := len(s.holds); n > 0 {
		burials = s.holds[n-1].Burials
	}
	return burials[len(burials)-1].Epoch
}

func clampMS(t LeaseTime) uint32 { return uint32(min(t, math.MaxUint32)) }

// judgeRole says whether this node may judge.
type judgeRole struct {
	led     uint64    // Raft term in which this node leads, 0 for none
	term    uint64    // term of the Serve by which this node judges
	judging bool      // this Serve has been applied
	since   LeaseTime // when it was applied
}

// noteElected notes a won election. The node does not judge before its Serve is applied.
func (d *Deadlines) noteElected(term uint64) {
	if term != d.role.led {
		d.role = judgeRole{led: term, since: longAgo}
		d.crowd = newCrowd()
	}
}

func (d *Deadlines) noteDeposed() {
	d.role = judgeRole{since: longAgo}
	d.commits = slowCommits{}
	d.crowd = newCrowd()
	d.noteObstruction(d.clock.now, false)
}

// noteServe is called for every Serve that took effect. This node begins to judge if the
// Serve is its own and of the term in which it leads.
func (d *Deadlines) noteServe(term uint64, proposer string) {
	o := &d.role
	if proposer != d.node || term != o.led || term == 0 || o.judging && o.term == term {
		return
	}
	o.term, o.judging, o.since = term, true, d.present
	d.crowd.interrupt(d.present)
}

// pauses records when the judge must not bury, whatever the deadlines say: during a stall
// (this process did not run) and an obstruction (this leader kept its clients from
// renewing). When a pause ends, every lease gets a grace of T/2; see
// Deadlines.burialTime.
type pauses struct {
	graceFrom       LeaseTime // when the last pause ended
	recent          []stall   // the last pauses, oldest first, at most stallsKept
	total           LeaseTime // length of all pauses that have ended
	ticksUntilTrust int       // how many more ticks have to be on time before the next burial
	lateTicks       int       // late ticks since the judge could last bury
	obstructed      bool
	since           LeaseTime // lease clock when the obstruction began
	lost            LeaseTime // length of all earlier obstructions
}

// stallsKept is how many stalls are remembered for end records. If a lease stayed silent
// through more, its record leaves out the oldest.
const stallsKept = 1024

// stall is a stall or an obstruction that has ended.
type stall struct {
	end    LeaseTime
	before LeaseTime // pauses.total before this stall
}

func newPauses() pauses { return pauses{graceFrom: longAgo} }

// noteStall notes that a stall or an obstruction has ended.
func (f *pauses) noteStall(now, took LeaseTime) {
	f.graceFrom = now
	if len(f.recent) == stallsKept {
		f.recent = slices.Delete(f.recent, 0, 1)
	}
	f.recent = append(f.recent, stall{now, f.total})
	f.total += took
}

// stalledSince returns the total length of the stalls that ended after a time.
func (f *pauses) stalledSince(time LeaseTime) LeaseTime {
	i := sort.Search(len(f.recent), func(i int) bool { return f.recent[i].end > time })
	if i == len(f.recent) {
		return 0
	}
	return f.total - f.recent[i].before
}

// noteLateTick notes a tick that was late, but not by enough for a stall. After many of
// them the judge may bury again; else a process whose ticks are always late never could.
func (f *pauses) noteLateTick() {
	if f.ticksUntilTrust == 0 {
		return
	}
	f.lateTicks++
	if f.ticksUntilTrust = trustAfter; f.lateTicks >= trustLate {
		f.ticksUntilTrust, f.lateTicks = 0, 0
	}
}

// noteTickOnTime notes a tick on time.
func (f *pauses) noteTickOnTime() {
	if f.ticksUntilTrust = max(0, f.ticksUntilTrust-1); f.ticksUntilTrust == 0 {
		f.lateTicks = 0
	}
}

func (f *pauses) mayBury() bool { return f.ticksUntilTrust == 0 && !f.obstructed }

// withoutObstructions subtracts the time of obstructions from a reading of the lease
// clock.
func (f *pauses) withoutObstructions(clock LeaseTime) LeaseTime {
	if f.obstructed {
		clock = f.since
	}
	return clock - f.lost
}

// noteObstruction notes whether this leader keeps its clients from renewing, as of a
// reading of the lease clock.
func (d *Deadlines) noteObstruction(clock LeaseTime, obstructed bool) {
	f := &d.pauses
	switch {
	case obstructed == f.obstructed:
	case obstructed:
		f.obstructed, f.since = true, clock
	default:
		took := clock - f.since
		f.obstructed, f.lost = false, f.lost+took
		f.noteStall(f.withoutObstructions(clock), took)
	}
}
