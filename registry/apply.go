package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Entry is the content of one Raft log entry: commands that are applied in order and
// share one time.
type Entry struct {
	Wall     int64  // Unix milliseconds on the proposer's clock; for people
	Advance  uint32 // lease-clock milliseconds since the proposer's last entry; without effect in the first of a term
	Proposer string // node id
	Commands []Command
}

// Position is the place of an entry in the log.
type Position struct{ Index, Term uint64 }

// advanceMax bounds what one entry may add to the cluster time, in
// milliseconds: a leader proposes at least every 10 s, so more is a fault.
const advanceMax = 10 * 60 * 1000

// apply applies one committed entry. The outcome depends only on the state and the
// entry, except for the remaining times in it, which come from the timer.
func (s *State) apply(at Position, e *Entry) Outcome {
	if at.Index <= s.core.Index {
		return s.replayEntry(at, e)
	}
	before := s.core.ClusterMS
	s.stampEntry(at, e)
	out := Outcome{Index: at.Index, Results: s.entry.makeResults(len(e.Commands))}
	for i, c := range e.Commands {
		s.entry.moment = lease.NewMoment(at.Index, i)
		out.Results[i] = s.applyCommand(c)
	}
	s.cascade()
	s.presence.EndEntry(s.retention.LastSeen)
	s.history.EndEntry()
	s.leases.DropRestedHolds()
	s.locks.EndEntry()
	for _, t := range s.topics {
		t.EndEntry(before)
	}
	out.Revision = s.core.Revision
	out.Events, s.entry.events = s.entry.events, nil
	out.Holds, s.entry.begun = s.entry.begun, 0
	out.Mail = s.mail.TakeNotified()
	changed, acquired := s.locks.TakeChanges()
	out.Locks, out.Acquired = changed, acquired
	out.Flush = out.flushHint()
	return out
}

// stampEntry sets the position and the times of the state to those of an entry.
func (s *State) stampEntry(at Position, e *Entry) {
	s.core.ClusterMS = core.AddMS(s.core.ClusterMS, s.clockAdvance(at, e))
	s.core.Index, s.core.Term = at.Index, at.Term
	s.replay.at = at.Index
	s.entry.wallBefore = s.core.Wall
	s.core.Wall = nextWall(s.core.Rules, s.core.Wall, e.Wall)
	s.entry.wall, s.entry.proposer, s.entry.again = s.core.Wall, e.Proposer, false
}

// clockAdvance returns by how much an entry advances the cluster time. The first
// entry of a term does not advance it: its proposer may have been deposed and
// elected again without noticing, and would count time that the leader in between
// has counted already.
func (s *State) clockAdvance(at Position, e *Entry) uint64 {
	if at.Term != s.core.Term {
		return 0
	}
	return uint64(min(e.Advance, advanceMax))
}

// unchangedResult returns the result of a command that changed nothing.
func (s *State) unchangedResult(code core.Code) Result {
	return Result{Code: code, Revision: s.core.Revision}
}

// emitEvent adds an event with the current revision. before is the lease before the
// event, l the lease after it, and c the certificate of the lease that ended; each is
// nil if there is none.
func (s *State) emitEvent(kind history.EventType, before, l *lease.Lease, c *lease.EndRecord) {
	ev := history.Event{Revision: s.core.Revision, Type: kind, At: s.core.Wall, Lease: l, Before: before, EndRecord: c}
	if l != nil {
		ev.NS, ev.ID, ev.Service, ev.Epoch = l.NS, l.ID, l.Spec.Service, l.Epoch
	} else {
		ev.NS, ev.ID, ev.Service, ev.Epoch = c.NS, c.ID, c.Service, c.Epoch
	}

	owner := s.presence.ChangeOf(before, l, c != nil)
	ev.OwnerFirst = owner.First
	ev.OwnerLast = owner.Last
	ev.OwnerStatus = owner.Status
	ev.LastSeen = owner.LastSeen

	if c != nil {
		s.presence.MarkChanged(before)
	}
	s.entry.events = append(s.entry.events, ev)
	s.history.AddEvent(&ev)
}

// Reuse gives the memory of an outcome's results to later entries. The caller must
// not read the results afterwards.
func (r *Replica) Reuse(o *Outcome) {
	for i := range o.Results {
		if beats := o.Results[i].Beats; cap(beats) > cap(r.entry.beats) {
			r.entry.beats = beats
		}
	}
	clear(o.Results)
	r.entry.results, o.Results = o.Results[:0], nil
}

// makeResults returns a slice for the results of n commands.
func (t *entryContext) makeResults(n int) []Result {
	room := t.results
	if t.results = nil; room == nil || cap(room) < n {
		return make([]Result, n)
	}
	return room[:n]
}

// makeBeatResults returns a slice for the results of n beats. It may hold old results, so the
// caller must write every element.
func (t *entryContext) makeBeatResults(n int) []BeatResult {
	room := t.beats
	if t.beats = nil; room == nil || cap(room) < n {
		return make([]BeatResult, n)
	}
	return room[:n]
}
