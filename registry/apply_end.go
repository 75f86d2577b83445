package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// ending says how a lease ends. If the judge has not measured the age of the last renewal,
// the certificate computes it from wall times.
type ending struct {
	cause      lease.Cause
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

// endLease removes a live lease from every index and adds its certificate, which has the
// current revision. It returns both the lease as it was and the certificate.
func (s *State) endLease(slot uint32, how ending) (*lease.Lease, *lease.EndRecord) {
	before := new(s.leases.Copy(slot))
	c := s.newEnd(slot, how)
	c.Drained = s.core.Rules >= core.DrainRules && before.IsDrained() && !s.tables.KeepsDrain(before.NS, before.ID) // a kept drain ends with its record
	if before.Spec.IsDevice() {
		s.presence.NoteLastSeen(before, how.cause)
	}
	if !how.keepsMail {
		s.mail.AbandonCopies(s.leases.At(slot).Box)
	}
	s.removeLease(slot)
	s.endContender(&c.EndRecord)
	s.history.AddEnd(c)
	return before, &c.EndRecord
}

// removeLease removes a lease from every table. It undoes addLease.
func (s *State) removeLease(slot uint32) {
	l := s.leases.At(slot)
	s.timer.Stop(slot)
	if l.IsStored() {
		s.history.NoteLeaseDeleted(l.Epoch)
	}
	s.unindexOwner(l)
	s.leases.Remove(slot)
}

func (s *State) newEnd(slot uint32, how ending) *history.End {
	l := s.leases.At(slot)
	g := s.leases.Group(l.Group)
	renewed := s.leases.RenewedAt(l)
	age := uint64(max(0, s.core.Wall-renewed))
	if how.measured {
		age = uint64(how.ageMS)
	}
	if s.core.Rules < core.RenewedAtRules {
		renewed = 0
	}
	c := &history.End{
		EndRecord: lease.EndRecord{
			NS: g.NS(), ID: l.ID(), Service: g.Service, Epoch: l.Epoch, Cause: how.cause,
			At: s.core.Wall, Revision: s.core.Revision, Leader: s.entry.proposer, Term: s.core.Term, LastSeq: l.Seq,
			LastRenewalAgeMS: age, TTL: l.TTL, OverdueMS: uint64(how.overdueMS), Missed: l.Missed(),
			LeaderStallMS: how.stallMS, RenewedAt: renewed, EvictedBy: how.evictedBy, WithParent: how.withParent,
			Failed: how.failed, Reason: how.reason,
		},
		Key: l.Packed.Origin().Key,
	}
	if s.core.Rules >= core.PresenceRules {
		c.Details, c.Port = l.Packed.Details(), l.Port
	}
	if s.core.Rules >= core.FleetRules {
		c.Granted = l.Granted
	}
	return c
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
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(kind.append(dst), c.NS), c.ID), c.Epoch)
	if c.Failed {
		dst = record.AppendString(dst, c.Reason)
	}
	return dst
}

func (*Leave) decode(r *reader, kind commandKind) Command {
	c := &Leave{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint(), Failed: kind == kindLeaveFailed}
	if c.Failed {
		c.Reason = r.Text()
	}
	return c
}

// apply ends a lease for its holder. A repeated Leave gets the same certificate. So does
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
	freed := !s.entry.inTxn && s.locks.Release(c.NS, c.ID, c.Epoch) // a former holder that leaves has stopped
	switch old := s.history.EndOfEpoch(c.NS, c.ID, c.Epoch); {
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
	if c.By == "" {
		return record.AppendString(record.AppendString(kindEvict.append(dst), c.NS), c.ID)
	}
	return record.AppendString(record.AppendString(record.AppendString(kindEvictBy.append(dst), c.NS), c.ID), c.By)
}

func (*Evict) decode(r *reader, kind commandKind) Command {
	c := &Evict{NS: r.Text(), ID: r.Text()}
	if kind == kindEvictBy {
		c.By = r.Text()
	}
	return c
}

// apply ends the live lease of an id. A repeated Evict gets the same certificate.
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

func (s *State) endByCommand(slot uint32, how ending, kind history.EventType) Result {
	s.core.NextRevision()
	before, c := s.endLease(slot, how)
	s.emitEvent(kind, before, nil, c)
	return Result{Revision: s.core.Revision, EndRecord: c}
}

// LeaveIdle ends a lease with Spec.OnClose whose holder has closed its session, unless the lease
// was renewed beyond Seq. The codes are those of Leave, and StaleSequence.
type LeaveIdle struct {
	Leave Leave // without a failure
	Seq   uint64
	// Always ends a lease without Spec.OnClose, too: the ticket of its session has ended.
	Always bool
}

func (*LeaveIdle) rules() uint32 { return core.PresenceRules }

func (*LeaveIdle) effect() effect { return changesRecords }

func (c *LeaveIdle) size() int { return c.Leave.size() }

func (c *LeaveIdle) encode(dst []byte) []byte {
	dst = record.AppendUvarints(record.AppendString(record.AppendString(kindLeaveIdle.append(dst), c.Leave.NS), c.Leave.ID), c.Leave.Epoch, c.Seq)
	return append(dst, record.Bit(c.Always, 1))
}

func (*LeaveIdle) decode(r *reader, _ commandKind) Command {
	return &LeaveIdle{Leave{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint()}, r.Uvarint(), r.Flags(1) != 0}
}

func (c *LeaveIdle) apply(s *State) Result {
	slot, alive := s.leases.FindID(c.Leave.NS, c.Leave.ID)
	if !alive || s.leases.At(slot).Epoch != c.Leave.Epoch {
		return s.WhyNotLive(c.Leave.NS, c.Leave.ID, c.Leave.Epoch)
	}
	if l := s.leases.At(slot); l.Seq > c.Seq || !c.Always && !l.Relations().OnClose.Leaves {
		return Result{Code: core.StaleSequence, Revision: s.core.Revision, CurrentSeq: l.Seq}
	}
	return s.endByCommand(slot, ending{cause: lease.CauseLeft}, history.EventLeft)
}
