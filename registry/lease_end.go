package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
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

// expirationSize is the largest size of an encoded Burial, in bytes.
const expirationSize = 40

func appendExpirations(dst []byte, burials []expiry.Expiration) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(burials)))
	for _, b := range burials {
		dst = record.AppendUvarints(dst, b.Epoch, b.Seq, uint64(b.AgeMS), uint64(b.OverdueMS))
	}
	return dst
}

func (r *reader) expirations() []expiry.Expiration {
	return record.ReadList(&r.Reader, 4, func() expiry.Expiration {
		return expiry.Expiration{Epoch: r.Uvarint(), Seq: r.Uvarint(), AgeMS: r.Uvarint32(), OverdueMS: r.Uvarint32()}
	})
}

// Expire buries leases, that is, ends those that fell silent. It has no effect on a
// lease that was renewed since the judge decided (its seq has changed), and none at all
// if the entry's own Raft term is not Term.
type Expire struct {
	Term        uint64 // of the judge's Serve
	StallMS     uint32 // how long the judge stalled since the last renewal of a lease, the longest of all
	Expirations []expiry.Expiration
}

func (*Expire) rules() uint32  { return 0 }
func (*Expire) effect() effect { return changesRecords }
func (c *Expire) size() int    { return commandOverhead + expirationSize*len(c.Expirations) }

func (c *Expire) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(kindExpire.append(dst), c.Term)
	dst = binary.AppendUvarint(dst, uint64(c.StallMS))
	return appendExpirations(dst, c.Expirations)
}

func (*Expire) decode(r *reader, _ commandKind) Command {
	return &Expire{Term: r.Uvarint(), StallMS: r.Uvarint32(), Expirations: r.expirations()}
}

// apply buries the leases that were not renewed since the judge decided. It does
// nothing if the judge's term has passed.
func (c *Expire) apply(s *State) Result {
	if c.Term != s.core.Term || s.unserved {
		return s.unchangedResult(core.WrongTerm)
	}
	buried := 0
	s.entry.events = slices.Grow(s.entry.events, len(c.Expirations))
	for next := range slices.Chunk(c.Expirations, fetchAhead) {
		s.prefetchExpirations(next)
		for _, b := range next {
			if s.expireLease(b, c.StallMS) {
				buried++
			}
		}
	}
	r := s.unchangedResult(core.OK)
	r.Affected = buried
	return r
}

// prefetchExpirations is prefetchBeats for leases that are about to end. Each loop reads what the
// one before it has found.
//
//go:noinline
func (s *State) prefetchExpirations(next []expiry.Expiration) (read uint64) {
	var (
		live   [fetchAhead]*lease.Live
		hashes [fetchAhead]uint64
	)
	for _, b := range next {
		read ^= uint64(s.leases.PrefetchEpoch(b.Epoch))
	}
	for _, b := range next {
		if c := s.leases.PrefetchEpoch(b.Epoch); c != 0 {
			l := s.leases.At(c - 1)
			read ^= l.Epoch ^ l.Revision
		}
	}
	found := live[:0]
	for _, b := range next {
		if slot, alive := s.leases.FindEpoch(b.Epoch); alive {
			found = append(found, s.leases.At(slot))
		}
	}
	for _, l := range found {
		read ^= uint64(l.Packed[0] ^ l.Packed[len(l.Packed)-1])
	}
	for i, l := range found {
		hashes[i] = s.leases.HashID(s.leases.Group(l.Group).NS(), l.ID())
	}
	for _, hash := range hashes[:len(found)] {
		read ^= uint64(s.leases.PrefetchID(hash) ^ s.history.PrefetchEvents(hash))
	}
	return read
}

func (s *State) expireLease(b expiry.Expiration, stallMS uint32) bool {
	slot, alive := s.leases.FindEpoch(b.Epoch)
	if !alive || s.leases.At(slot).Seq != b.Seq {
		return false
	}
	s.core.NextRevision()
	before, c := s.endLease(slot, ending{cause: lease.CauseExpired, measured: true, ageMS: b.AgeMS, overdueMS: b.OverdueMS, stallMS: stallMS})
	s.emitEvent(history.EventExpired, before, nil, c)
	return true
}

// ExpirationsOf returns the leases of an Expire or a Hold, and nil for other commands.
func ExpirationsOf(c Command) []expiry.Expiration {
	switch c := c.(type) {
	case *Expire:
		return c.Expirations
	case *Hold:
		return c.Expirations
	}
	return nil
}

// refuseHolder is deadEpochResult for a request that only the holder of the epoch sends.
func (s *State) refuseHolder(ns, id string, epoch uint64) Result {
	s.noteRefusal(ns, id, epoch)
	return s.deadEpochResult(ns, id, epoch)
}

// NoteRefusal tells the timer of a refused request. It ignores the epoch of another id, for which the sender may
// have no permission.
func (s *State) noteRefusal(ns, id string, epoch uint64) {
	if s.history.EndOfEpoch(ns, id, epoch) != nil {
		s.timer.NoteRefusal(epoch)
	}
}
