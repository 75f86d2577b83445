package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/core"
	"github.com/rollcall/rollcall/registry/internal/record"
)

const (
	// MaxLockLimit is the most holders that a lock can have. It bounds the work of a handover.
	MaxLockLimit = 1000

	unblockSteps = 100 // blocked slots that one entry frees at most
)

// Contend grants a lease that joins the queue of the lock LockName(Grant.ID). It never takes
// an id over, and the lease has no service, parent or OnClose. It holds the lock from when State.Turn says so until it ends.
//
// The codes are those of Grant, RulesTooOld, and Locked. With Locked, Lease is the first holder.
// If there is none, CurrentEpoch and RemainingMS describe a blocked slot.
type Contend struct {
	Grant Grant
	// Limit is how many may hold the lock together with this lease, itself included: 1 to
	// MaxLockLimit.
	Limit uint32
	// Try refuses the grant if the lease would have to wait.
	Try bool
}

func (c *Contend) rules() uint32 { return max(LockRules, c.Grant.rules()) }
func (*Contend) effect() effect  { return growsState }
func (c *Contend) size() int     { return commandOverhead + c.Grant.size() }

func (c *Contend) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(kindContend.append(dst), uint64(c.Limit))
	return c.Grant.encode(append(dst, record.Bit(c.Try, 1)))
}

func (*Contend) decode(r *reader, _ commandKind) Command {
	return &Contend{Limit: r.Uvarint32(), Try: r.Flags(1) != 0, Grant: r.innerGrant()}
}

func (c *Contend) apply(s *State) Result {
	g := c.Grant
	g.IfAbsent, g.Spec.Service, g.Spec.Parent, g.Spec.OnClose = true, "", Parent{}, OnClose{}
	g.Spec.Contends = s.core.Rules >= contenderRules
	l, limit := s.locks.find(g.NS, LockName(g.ID)), min(max(c.Limit, 1), MaxLockLimit)
	if slot, alive := s.leases.FindID(g.NS, g.ID); c.Try && !alive && !l.hasFreeSlot(limit) {
		if r, repeated := s.repeatedGrant(&g, slot, false); repeated {
			return r
		}
		if len(l.holders) == 0 {
			b := l.blocked[0]
			return Result{Code: Locked, Revision: s.core.Revision, CurrentEpoch: b.epoch, RemainingMS: int64(b.until - min(b.until, s.core.ClusterMS))}
		}
		slot, _ = s.leases.FindEpoch(l.holders[0].epoch)
		return s.presentLease(Locked, slot)
	}
	r := s.grantLease(&g, true)
	if r.Code == OK {
		s.addContender(&contender{lock: l, epoch: r.Lease.Epoch, limit: limit, revision: r.Lease.Revision})
		s.settleLock(l)
	}
	return r
}

func (s *State) addContender(c *contender) {
	slot, _ := s.leases.FindEpoch(c.epoch)
	l := s.leases.At(slot)
	s.timer.stopLease(slot) // the timer keeps contenders apart
	l.MarkContender()
	s.timer.startLease(slot, l.TTL)
	c.protectable = l.IsProtectable()
	s.locks.enqueue(c)
	s.core.Sum += c.digest()
	if planted && s.core.Faults.QueueJumped {
		c.lock.waiters.MoveToFront(c.waits)
	}
}

// settleLock follows every change of a lock. It fills the free slots, and notes whom to wake.
func (s *State) settleLock(l *lock) {
	for _, c := range l.promote() {
		ns, id, _ := s.Holder(c.epoch)
		s.entry.locks = append(s.entry.locks, Identity{ns, id})
		s.entry.acquired = append(s.entry.acquired, l.Identity)
	}
	s.entry.locks = append(s.entry.locks, l.Identity)
	if l.occupied() == 0 {
		s.locks.byName.Delete(l)
	}
}

// endContender takes a lease that has ended out of its lock, if it has one. A holder has
// stopped working if it released the lock itself, or if its TTL has passed. After any other
// end its slot stays blocked for a TTL, which is later than the holder's own deadline: that
// counts from before its last renewal, and cluster time never runs faster than real time.
func (s *State) endContender(ended *Certificate) {
	c := s.locks.contenders[ended.Epoch]
	if c == nil {
		return
	}
	id := Identity{ended.NS, ended.ID}
	s.locks.dequeue(c)
	s.core.Sum -= c.digest()
	stopped := ended.Cause == CauseExpired || ended.Cause == CauseLeft && !s.entry.inTxn
	if planted && (s.core.Faults.EvictionFreesSlot && ended.Cause == CauseEvicted || s.core.Faults.TakeoverFreesSlot && ended.Cause == CauseReplaced) {
		stopped = true
	}
	if c.waits == nil && !stopped {
		s.blockSlot(&blockedSlot{Identity: id, epoch: c.epoch, limit: c.limit}, ended.TTL)
	}
	s.entry.locks = append(s.entry.locks, id)
	s.settleLock(c.lock)
}

// blockingTime returns for how many milliseconds a holder with that TTL blocks its slot.
func blockingTime(ttl uint32) uint64 { return uint64(ttl) + uint64(margin(ttl)) }

// blockSlot blocks a slot for at least ttl milliseconds.
func (s *State) blockSlot(b *blockedSlot, ttl uint32) {
	b.until = max(b.until, core.AddMS(s.core.ClusterMS, blockingTime(ttl)))
	if planted && s.core.Faults.BlockedTooLong {
		b.until += uint64(ttl)
	}
	s.addBlockedSlot(b)
	s.image.slotBlocked(b)
}

func (s *State) addBlockedSlot(b *blockedSlot) {
	s.locks.block(b)
	s.core.Sum += b.digest()
}

func (s *State) removeBlockedSlot(b *blockedSlot) *lock {
	s.core.Sum -= b.digest()
	return s.locks.unblock(b)
}

// updateContender notes that the lease of an epoch has changed, if it contends for a lock.
func (s *State) updateContender(epoch uint64) {
	if c := s.locks.contenders[epoch]; c != nil {
		c.lock.version -= c.version()
		c.revision = s.core.Revision
		c.lock.version += c.version()
		s.settleLock(c.lock)
	}
}

// unblockSlots frees the blocked slots whose time is over, each with a revision of its own.
func (s *State) unblockSlots() {
	for range unblockSteps {
		b := s.locks.due(s.core.ClusterMS)
		if b == nil {
			return
		}
		s.freeSlot(b)
	}
}

func (s *State) freeSlot(b *blockedSlot) {
	s.core.NextRevision()
	s.image.slotFreed(b)
	s.settleLock(s.removeBlockedSlot(b))
}

// releaseBlockedSlot frees the slot of a former holder that has left, and so has stopped. It
// reports whether there was one.
func (s *State) releaseBlockedSlot(c *Leave) bool {
	if s.entry.inTxn || s.locks.blockedIn[c.NS] == 0 {
		return false
	}
	for _, b := range s.locks.find(c.NS, LockName(c.ID)).blocked {
		if b.epoch == c.Epoch && b.ID == c.ID {
			s.freeSlot(b)
			return true
		}
	}
	return false
}
