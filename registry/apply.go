package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Entry is the content of one Raft log entry: commands that are applied in order and
// share one time.
type Entry struct {
	Wall     int64  // Unix milliseconds on the proposer's clock; for display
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

	// Advance the clocks first: all commands of the entry see the same time.
	clusterMSBefore := s.core.ClusterMS
	s.stampEntry(at, e)

	// Apply the commands in order.
	out := Outcome{Index: at.Index, Results: s.entry.makeResults(len(e.Commands))}
	for i, c := range e.Commands {
		s.entry.moment = lease.NewMoment(at.Index, i)
		out.Results[i] = s.applyCommand(c)
	}

	// Do the work that needs no command: children follow their parents, and each topic catches up
	// and drops its old records. These steps change replicated state, so their order is fixed.
	s.cascade()
	s.presence.EndEntry(s.retention.LastSeen)
	s.history.EndEntry()
	s.leases.DropRestedHolds()
	s.locks.EndEntry()
	for _, t := range s.topics {
		t.EndEntry(clusterMSBefore)
	}

	// Move the entry's changes into the outcome, so that the next entry starts with none.
	out.Revision = s.core.Revision
	out.Events = s.entry.events
	s.entry.events = nil
	out.Holds = s.entry.holdsBegun
	s.entry.holdsBegun = 0
	out.Mail = s.mail.TakeNotified()
	out.Locks, out.Acquired = s.locks.TakeChanges()
	out.Flush = out.flushHint()
	return out
}

// stampEntry sets the position and the times of the state to those of an entry.
func (s *State) stampEntry(at Position, e *Entry) {
	s.core.ClusterMS = core.AddMS(s.core.ClusterMS, s.clockAdvance(at, e))
	s.core.Index = at.Index
	s.core.Term = at.Term
	s.replay.at = at.Index

	s.entry.wallBefore = s.core.Wall
	s.core.Wall = nextWall(s.core.Rules, s.core.Wall, e.Wall)
	s.entry.wall = s.core.Wall
	s.entry.proposer = e.Proposer
	s.entry.replayed = false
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

// emitEvent adds an event with the current revision. before and after are the lease before and
// after the event, and ended is the end record of the lease that ended. Each is nil if there is none.
func (s *State) emitEvent(kind history.EventType, before, after *lease.Lease, ended *lease.EndRecord) {
	ev := history.Event{
		Revision:  s.core.Revision,
		Type:      kind,
		At:        s.core.Wall,
		Lease:     after,
		Before:    before,
		EndRecord: ended,
	}
	if after != nil {
		ev.NS = after.NS
		ev.ID = after.ID
		ev.Service = after.Spec.Service
		ev.Epoch = after.Epoch
	} else {
		ev.NS = ended.NS
		ev.ID = ended.ID
		ev.Service = ended.Service
		ev.Epoch = ended.Epoch
	}

	owner := s.presence.ChangeOf(before, after, ended != nil)
	ev.OwnerFirst = owner.First
	ev.OwnerLast = owner.Last
	ev.OwnerStatus = owner.Status
	ev.LastSeen = owner.LastSeen

	if ended != nil {
		s.presence.MarkChanged(before)
	}
	s.entry.events = append(s.entry.events, ev)
	s.history.AddEvent(&ev)
}

// Reuse lets later entries reuse the memory of an outcome's results. The caller must
// not read the results afterwards.
func (r *Replica) Reuse(o *Outcome) {
	for i := range o.Results {
		if beats := o.Results[i].Beats; cap(beats) > cap(r.entry.beats) {
			r.entry.beats = beats
		}
	}

	clear(o.Results)
	r.entry.results = o.Results[:0]
	o.Results = nil
}

// makeResults returns a slice for the results of n commands.
func (e *entryContext) makeResults(n int) []Result {
	spare := e.results
	e.results = nil
	if spare == nil || cap(spare) < n {
		return make([]Result, n)
	}
	return spare[:n]
}

// makeBeatResults returns a slice for the results of n beats. It may hold old results, so the
// caller must write every element.
func (e *entryContext) makeBeatResults(n int) []BeatResult {
	spare := e.beats
	e.beats = nil
	if spare == nil || cap(spare) < n {
		return make([]BeatResult, n)
	}
	return spare[:n]
}
