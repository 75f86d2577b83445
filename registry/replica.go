package registry

import (
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Replica is one node's copy of the state, together with the node's own judge. It has no
// lock, so its owner has to guard it. Every `mono` is a reading of the monotonic clock: the
// time since the process started.
type Replica struct {
	*State
	deadlines *Deadlines
	applied   LeaseTime // lease clock when the last entry was applied
	version   Version
}

// NewReplica returns an empty replica for the node of that id.
func NewReplica(node string) *Replica {
	s := newState()
	d := newDeadlines(node, func(slot uint32) (epoch, seq uint64, ttl uint32) {
		l := s.leases.At(slot)
		return l.Epoch, l.Seq, l.TTL
	}, newGuard(s))
	s.timer = d
	return &Replica{State: s, deadlines: d, version: Version{replica: new(byte)}}
}

// Apply applies one committed entry. Entries at or below the index with which
// the state was loaded change nothing but renewals (see State.Load).
func (r *Replica) Apply(at Position, e *Entry, mono time.Duration) Outcome {
	d := r.deadlines
	d.present = d.read(mono)
	r.version.applied++
	fresh := at.Index > r.core.Index
	if fresh {
		d.lastEntry = d.present
	}
	out := r.apply(at, e)
	if fresh {
		r.applied = d.clock.read(mono)
		r.noteServes(e, &out)
		r.noteRetries(e, &out)
		d.guard.noteApplied(e, &out)
		d.noteHolds(&out)
	}
	return out
}

// ApplyUnheard is Apply for an entry whose results nobody waits for, which is the usual case
// on a follower. It saves the work of making Beats, which the results lack.
func (r *Replica) ApplyUnheard(at Position, e *Entry, mono time.Duration) Outcome {
	r.entry.unheard = true
	defer func() { r.entry.unheard = false }()
	return r.Apply(at, e, mono)
}

// noteServes looks for a Serve that took effect.
func (r *Replica) noteServes(e *Entry, out *Outcome) {
	for i, c := range e.Commands {
		if serve, ok := c.(*Serve); ok && out.Results[i].Code == core.OK {
			r.deadlines.noteServe(serve.Term, e.Proposer)
		}
	}
}

// Loaded ends a load, see State.Loaded. Every lease that is not pinged then has a fresh TTL.
func (r *Replica) Loaded() error {
	if err := r.State.Loaded(); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	r.leases.Each(func(slot uint32, l *lease.Live) { r.deadlines.startLoaded(slot, l.TTL) })
	r.applied, r.deadlines.lastEntry = r.deadlines.clock.now, r.deadlines.now()
	return nil
}

// Lead notes that this node is the Raft leader of a term. It judges from when its Serve of
// that term is applied.
func (r *Replica) Lead(term uint64) { r.deadlines.noteElected(term) }

// Depose ends the judging of this node, because it lost the leadership or shuts down.
func (r *Replica) Depose() { r.deadlines.noteDeposed() }

// Serving returns the term in which this node serves, or false.
func (r *Replica) Serving() (term uint64, ok bool) {
	return r.deadlines.role.term, r.deadlines.role.judging
}

// Tick advances the lease clock and the wheel. Call it every TickEvery, or see Rest. If it comes late by
// StallAfter or more, it returns by how much, else 0.
func (r *Replica) Tick(mono time.Duration) (stall time.Duration) { return r.deadlines.tick(mono) }

// Obstruct says whether this leader keeps its clients from renewing now, because its oldest
// proposal waits too long or it refuses renewals. Meanwhile no lease is buried, and the time
// does not count against leases. Afterwards every lease gets a grace of T/2.
func (r *Replica) Obstruct(mono time.Duration, obstructed bool) {
	r.deadlines.noteObstruction(r.Clock(mono), obstructed)
}

// Suspects returns the leases about which Due would decide now: all that a Protection
// covers, and at most max others. The caller sets Heard for those with a waiting renewal,
// for which it need not lock this replica, and passes the list to Due. The work is bounded,
// so call it after every Tick. A caller may drop the list: its leases are suspects again
// after half a second.
func (r *Replica) Suspects(mono time.Duration, max int) []Suspect {
	contenders := r.SuspectContenders(mono, max)
	return append(contenders, r.deadlines.listSuspects(r.deadlines.wheel, mono, max-len(contenders))...)
}

// SuspectContenders is Suspects for only the holders and waiters of locks.
func (r *Replica) SuspectContenders(mono time.Duration, max int) []Suspect {
	return r.deadlines.listSuspects(r.deadlines.locks, mono, max)
}

// Due returns the suspects that the judge buries now, or nil, and those that it holds
// instead (see Protect), with a Hold for each scope. They are at most max leases together.
// The caller has to propose them in this order.
//
// A suspect with Heard is checked again after T/2. A lease that was returned is a suspect
// again after half a second if the proposal had no effect. StallMS of the Expire is how
// long the judge stalled since the last renewal of a lease, the longest of all; see
// SplitByStall.
func (r *Replica) Due(mono time.Duration, max int, suspects []Suspect) (*Expire, []*Hold) {
	if len(suspects) == 0 {
		return nil, nil
	}
	s := judgement{cluster: r.ClusterNow(mono), wall: r.core.Wall + int64(r.Clock(mono)-r.applied), limit: max}
	r.deadlines.decideSuspects(mono, suspects, &s)
	if len(s.expire.Burials) == 0 {
		return nil, s.holds
	}
	return new(s.expire), s.holds // a copy, so that s is not allocated when no lease is due
}

// SplitByStall splits the result of Due into one Expire for each value of StallMS, so that
// every end record reports the stalls of its own lease. Call it before the replica changes.
// x may be nil.
func (r *Replica) SplitByStall(x *Expire) (parts []*Expire) {
	if x == nil {
		return nil
	}
	if x.StallMS == 0 {
		return []*Expire{x}
	}
	byStall := make(map[uint32]*Expire)
	var last *Expire
	for _, b := range x.Burials {
		slot, _ := r.leases.FindEpoch(b.Epoch)
		stall := r.deadlines.stallOf(slot)
		if last = byStall[stall]; last == nil {
			last = &Expire{Term: x.Term, StallMS: stall}
			byStall[stall], parts = last, append(parts, last)
		}
		last.Burials = append(last.Burials, b)
	}
	// The last lease stays last: it tells the guard that the whole decision was applied.
	return append(slices.DeleteFunc(parts, func(p *Expire) bool { return p == last }), last)
}

// Protect sets the rules by which this node's judge holds leases when many fall silent at
// once. Without rules it holds none. Call it once, since it resets the counts of earlier
// rules. Each scope may have one rule, and all fields except Service and Rate must be
// positive.
func (r *Replica) Protect(rules []Protection) { r.deadlines.guard.protect(rules) }

// Clock reads the lease clock.
func (r *Replica) Clock(mono time.Duration) LeaseTime { return r.deadlines.clock.read(mono) }

// Remaining returns the remaining time of a lease by this node's judge, in milliseconds. It
// is negative if the lease is past its TTL.
func (r *Replica) Remaining(slot uint32, mono time.Duration) int64 {
	return r.deadlines.remainingAt(slot, mono)
}

// RoutineTTL returns the TTL of a lease if its renewal with that seq may wait, else 0. A renewal may wait
// if its seq is new, more than half of the TTL is left, and the lease does not contend for a lock.
func (r *Replica) RoutineTTL(epoch, seq uint64, mono time.Duration) time.Duration {
	slot, ok := r.leases.FindEpoch(epoch)
	if !ok {
		return 0
	}
	l := r.leases.At(slot)
	if seq <= l.Seq || l.IsContender() || r.Remaining(slot, mono) <= int64(l.TTL/2) {
		return 0
	}

	// A deadline counts from when this replica loaded the lease or applied its renewal, which may be much later.
	if silence := r.WallNow(mono) - max(l.Renewed, l.Granted); silence < 0 || silence >= int64(l.TTL/2) {
		return 0
	}
	return time.Duration(l.TTL) * time.Millisecond
}

// Version identifies the content of a replica at a moment. Every entry that the replica
// applies makes a new version, also in a replay. Versions are valid in this process only,
// and do not keep the replica in memory. No replica has the zero Version.
type Version struct {
	replica *byte // a different address for each replica
	applied uint64
}

// Version returns the current version. It does not change as time passes.
func (r *Replica) Version() Version { return r.version }

// Reaches tells whether a version is of the same replica as another, and not
// older.
func (v Version) Reaches(other Version) bool {
	return v.replica != nil && v.replica == other.replica && v.applied >= other.applied
}

// aheadMax bounds by how much ClusterNow runs ahead of the last entry, in
// milliseconds: a leader proposes at least every 10 s.
const aheadMax = 15_000

// ClusterNow estimates the cluster time: the time of the last entry, and the advance of the
// lease clock since then, at most 15 s. Applying an entry never depends on it.
func (r *Replica) ClusterNow(mono time.Duration) uint64 {
	ahead := min(max(0, r.deadlines.clock.read(mono)-r.applied), aheadMax)
	return core.AddMS(r.core.ClusterMS, uint64(ahead))
}

// Overdue tells whether the time of a message, tombstone, dead letter or blocked slot is
// over, the history exceeds its limits, or the state is Cascading, so that an entry should be committed.
func (r *Replica) Overdue(mono time.Duration) bool {
	now := r.ClusterNow(mono)
	if r.locks.Overdue(now) || r.Cascading() || r.hasExcessHistory() {
		return true
	}
	return slices.ContainsFunc(r.topics, func(t core.Topic) bool { return t.Overdue(now) })
}

// WallNow estimates the time on the leader's wall clock, in Unix milliseconds.
func (r *Replica) WallNow(mono time.Duration) int64 {
	return r.core.Wall + int64(r.ClusterNow(mono)-r.core.ClusterMS)
}
