package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// ending says how a lease ends.
type ending struct {
	cause lease.Cause
	// measured says that the leader has measured ageMS, the age of the last renewal. Otherwise the
	// end record gets an age that is computed from wall times.
	measured   bool
	ageMS      uint32
	overdueMS  uint32
	stallMS    uint32
	evictedBy  string
	withParent bool
	failed     bool
	reason     string // with failed
	keepsMail  bool   // the same owner takes the id over
}

// endByCommand ends a lease with a revision and an event of its own.
func (s *State) endByCommand(slot uint32, how ending, kind history.EventType) Result {
	s.core.NextRevision()
	before, ended := s.endLease(slot, how)
	s.emitEvent(kind, before, nil, ended)
	return Result{Revision: s.core.Revision, EndRecord: ended}
}

// endLease removes a live lease from every topic, and adds its end record. It returns the lease
// as it was, and the end record. The caller takes a new revision first, and emits the event afterwards.
func (s *State) endLease(slot uint32, how ending) (*lease.Lease, *lease.EndRecord) {
	// Copy the lease and build its end record while the slot is still valid.
	before := new(s.leases.Copy(slot))
	end := s.newEnd(slot, how)
	if s.core.Rules >= core.DrainRules && before.IsDrained() {
		// A kept drain has a record of its own, and must end when that record is deleted.
		end.Drained = !s.tables.KeepsDrain(before.NS, before.ID)
	}

	// Update presence and mail, which need the live lease.
	if before.Spec.IsDevice() {
		s.presence.NoteLastSeen(before, how.cause)
	}
	if !how.keepsMail {
		s.mail.AbandonCopies(s.leases.At(slot).Box)
	}

	// Free the slot, leave the lock's queue, and add the end record to the history.
	s.removeLease(slot)
	s.endContender(&end.EndRecord)
	s.history.AddEnd(end)
	return before, &end.EndRecord
}

// removeLease removes a lease from the timer, its owner and the lease table. It undoes addLease.
func (s *State) removeLease(slot uint32) {
	l := s.leases.At(slot)
	s.timer.Stop(slot)
	if l.IsStored() {
		s.history.NoteLeaseDeleted(l.Epoch)
	}
	s.unindexOwner(l)
	s.leases.Remove(slot)
}

// newEnd builds the end record of a live lease, with the current revision.
func (s *State) newEnd(slot uint32, how ending) *history.End {
	l := s.leases.At(slot)
	group := s.leases.Group(l.Group)

	renewedAt := s.leases.RenewedAt(l)
	ageMS := uint64(max(0, s.core.Wall-renewedAt))
	if how.measured {
		ageMS = uint64(how.ageMS)
	}
	if s.core.Rules < core.RenewedAtRules {
		renewedAt = 0
	}

	end := &history.End{
		EndRecord: lease.EndRecord{
			NS:               group.NS(),
			ID:               l.ID(),
			Service:          group.Service,
			Epoch:            l.Epoch,
			Cause:            how.cause,
			At:               s.core.Wall,
			Revision:         s.core.Revision,
			Leader:           s.entry.proposer,
			Term:             s.core.Term,
			LastSeq:          l.Seq,
			LastRenewalAgeMS: ageMS,
			TTL:              l.TTL,
			OverdueMS:        uint64(how.overdueMS),
			Missed:           l.Missed(),
			LeaderStallMS:    how.stallMS,
			RenewedAt:        renewedAt,
			EvictedBy:        how.evictedBy,
			WithParent:       how.withParent,
			Failed:           how.failed,
			Reason:           how.reason,
		},
		Key: l.Packed.Origin().Key,
	}
	if s.core.Rules >= core.PresenceRules {
		end.Details = l.Packed.Details()
		end.Port = l.Port
	}
	if s.core.Rules >= core.FleetRules {
		end.Granted = l.Granted
	}
	return end
}

// Leave ends a lease because its holder asked for it.
type Leave struct {
	NS, ID string
	Epoch  uint64
	// Failed says that the holder leaves because it has failed. It needs FailureRules.
	Failed bool
	Reason string // only with Failed
}

func (c *Leave) rules() uint32 {
	if c.Failed {
		return core.FailureRules
	}
	return 0
}

func (*Leave) effect() effect { return changesRecords }
func (c *Leave) size() int    { return namedSize(c.NS, c.ID) + len(c.Reason) }

func (c *Leave) encode(dst []byte) []byte {
	kind := kindLeave
	if c.Failed {
		kind = kindLeaveFailed
	}

	dst = kind.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	if c.Failed {
		dst = record.AppendString(dst, c.Reason)
	}
	return dst
}

func (*Leave) decode(r *reader, kind commandKind) Command {
	c := &Leave{
		NS:     r.Text(),
		ID:     r.Text(),
		Epoch:  r.Uvarint(),
		Failed: kind == kindLeaveFailed,
	}
	if c.Failed {
		c.Reason = r.Text()
	}
	return c
}

// apply ends a lease for its holder. A repeated Leave gets the same end record. So does
// one that frees the blocked slot of a lock.
func (c *Leave) apply(s *State) Result {
	slot, alive := s.leases.FindID(c.NS, c.ID)
	if alive && s.leases.At(slot).Epoch == c.Epoch {
		how := ending{cause: lease.CauseLeft, failed: c.Failed}
		if c.Failed {
			how.reason = c.Reason
		}
		return s.endByCommand(slot, how, history.EventLeft)
	}

	// A former holder of a lock that leaves has stopped working, so its blocked slot is free.
	freed := false
	if !s.entry.inTxn {
		freed = s.locks.Release(c.NS, c.ID, c.Epoch)
	}

	old := s.history.EndOfEpoch(c.NS, c.ID, c.Epoch)
	switch {
	case old != nil && freed:
		return Result{Revision: s.core.Revision, EndRecord: &old.EndRecord}
	case old != nil && old.Cause == lease.CauseLeft:
		return Result{Revision: old.Revision, EndRecord: &old.EndRecord}
	}
	return s.refuseHolder(c.NS, c.ID, c.Epoch)
}

// Evict ends the lease of an id because an operator asked for it, whatever its epoch.
type Evict struct {
	NS, ID string
	By     string // id of the operator's token, or ""; it must be "" below TokenRules
}

func (*Evict) rules() uint32  { return 0 }
func (*Evict) effect() effect { return changesRecords }
func (c *Evict) size() int    { return namedSize(c.NS, c.ID) + len(c.By) }

func (c *Evict) encode(dst []byte) []byte {
	kind := kindEvict
	if c.By != "" {
		kind = kindEvictBy
	}

	dst = kind.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	if c.By != "" {
		dst = record.AppendString(dst, c.By)
	}
	return dst
}

func (*Evict) decode(r *reader, kind commandKind) Command {
	c := &Evict{
		NS: r.Text(),
		ID: r.Text(),
	}
	if kind == kindEvictBy {
		c.By = r.Text()
	}
	return c
}

// apply ends the live lease of an id. A repeated Evict gets the same end record.
func (c *Evict) apply(s *State) Result {
	if slot, alive := s.leases.FindID(c.NS, c.ID); alive {
		how := ending{cause: lease.CauseEvicted}
		if s.core.Rules >= core.TokenRules {
			how.evictedBy = c.By
		}
		return s.endByCommand(slot, how, history.EventEvicted)
	}

	old := s.history.NewestEnd(c.NS, c.ID)
	switch {
	case old == nil:
		return s.unchangedResult(core.NotFound)
	case old.Cause == lease.CauseEvicted:
		return Result{Revision: old.Revision, EndRecord: &old.EndRecord}
	}

	r := s.unchangedResult(core.Ended)
	r.EndRecord = &old.EndRecord
	return r
}

// LeaveIdle ends a lease with Spec.OnClose whose holder has closed its session, unless the lease
// was renewed beyond Seq. The codes are those of Leave, and StaleSequence.
type LeaveIdle struct {
	Leave Leave // without a failure
	Seq   uint64
	// Always ends a lease without Spec.OnClose, too: the ticket of its session has ended.
	Always bool
}

// leaveAlways is the flag for LeaveIdle.Always.
const leaveAlways = 1

func (*LeaveIdle) rules() uint32  { return core.PresenceRules }
func (*LeaveIdle) effect() effect { return changesRecords }
func (c *LeaveIdle) size() int    { return c.Leave.size() }

func (c *LeaveIdle) encode(dst []byte) []byte {
	dst = kindLeaveIdle.append(dst)
	dst = record.AppendString(dst, c.Leave.NS)
	dst = record.AppendString(dst, c.Leave.ID)
	dst = record.AppendUvarints(dst, c.Leave.Epoch, c.Seq)
	return append(dst, record.Bit(c.Always, leaveAlways))
}

func (*LeaveIdle) decode(r *reader, _ commandKind) Command {
	return &LeaveIdle{
		Leave:  Leave{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint()},
		Seq:    r.Uvarint(),
		Always: r.Flags(leaveAlways) != 0,
	}
}

func (c *LeaveIdle) apply(s *State) Result {
	slot, alive := s.leases.FindID(c.Leave.NS, c.Leave.ID)
	if !alive || s.leases.At(slot).Epoch != c.Leave.Epoch {
		return s.WhyNotLive(c.Leave.NS, c.Leave.ID, c.Leave.Epoch)
	}

	l := s.leases.At(slot)
	leavesOnClose := c.Always || l.Relations().OnClose.Leaves
	if l.Seq > c.Seq || !leavesOnClose {
		return Result{Code: core.StaleSequence, Revision: s.core.Revision, CurrentSeq: l.Seq}
	}
	return s.endByCommand(slot, ending{cause: lease.CauseLeft}, history.EventLeft)
}
