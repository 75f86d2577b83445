package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/record"
)

// Contend grants a lease that joins the queue of the lock that Grant.ID names (see lock.Name). It
// never takes an id over, and the lease has no service, parent or OnClose. The lease holds the lock
// from when State.Turn says so until it ends.
//
// The codes are those of Grant, RulesTooOld, and Locked. With Locked, Lease is the first holder.
// If there is none, CurrentEpoch and RemainingMS describe a blocked slot.
type Contend struct {
	Grant Grant
	// Limit is how many may hold the lock together with this lease, itself included: 1 to
	// lock.MaxLimit.
	Limit uint32
	// Try refuses the grant if the lease would have to wait.
	Try bool
}

// contendTry is the flag for Contend.Try.
const contendTry = 1

func (c *Contend) rules() uint32 { return max(core.LockRules, c.Grant.rules()) }
func (*Contend) effect() effect  { return growsState }
func (c *Contend) size() int     { return commandOverhead + c.Grant.size() }

func (c *Contend) encode(dst []byte) []byte {
	dst = kindContend.append(dst)
	dst = binary.AppendUvarint(dst, uint64(c.Limit))
	dst = append(dst, record.Bit(c.Try, contendTry))
	return c.Grant.encode(dst)
}

func (*Contend) decode(r *reader, _ commandKind) Command {
	return &Contend{
		Limit: r.Uvarint32(),
		Try:   r.Flags(contendTry) != 0,
		Grant: r.innerGrant(),
	}
}

func (c *Contend) apply(s *State) Result {
	grant := c.Grant
	grant.IfAbsent = true
	grant.Spec.Service = ""
	grant.Spec.Parent = lease.Parent{}
	grant.Spec.OnClose = lease.OnClose{}
	grant.Spec.Contends = s.core.Rules >= core.ContenderRules

	l := s.locks.Find(grant.NS, lock.Name(grant.ID))
	limit := min(max(c.Limit, 1), lock.MaxLimit)

	// Refuse a Try that would have to wait, unless it repeats an earlier grant.
	slot, alive := s.leases.FindID(grant.NS, grant.ID)
	if c.Try && !alive && !l.HasFreeSlot(limit) {
		if r, repeated := s.repeatedGrant(&grant, slot, alive); repeated {
			return r
		}
		if len(l.Holders) > 0 {
			holder, _ := s.leases.FindEpoch(l.Holders[0].Epoch)
			return s.presentLease(core.Locked, holder)
		}

		blocked := l.Blocked[0]
		r := s.unchangedResult(core.Locked)
		r.CurrentEpoch = blocked.Epoch
		r.RemainingMS = int64(blocked.Until - min(blocked.Until, s.core.ClusterMS))
		return r
	}

	r := s.grantLease(&grant, enforceQuota)
	if r.Code == core.OK {
		s.markContender(r.Lease.Epoch)
		s.locks.Join(l, r.Lease.Epoch, limit)
	}
	return r
}

// markContender marks a live lease as a contender. The timer tracks contenders separately, so
// the lease's deadline is stopped and started again.
func (s *State) markContender(epoch uint64) {
	slot, _ := s.leases.FindEpoch(epoch)
	s.timer.Stop(slot)
	s.leases.MarkContender(slot)
	s.timer.Start(slot, s.leases.At(slot).TTL)
}

// endContender takes a lease that has ended out of its lock, if it has one. A holder has
// stopped working if it released the lock itself, or if its TTL has passed.
func (s *State) endContender(ended *lease.EndRecord) {
	c := s.locks.Contender(ended.Epoch)
	if c == nil {
		return
	}

	released := ended.Cause == lease.CauseLeft && !s.entry.inTxn
	stopped := released || ended.Cause == lease.CauseExpired
	s.locks.Leave(c, ended.ID, ended.TTL, stopped)
}

// Turn tells where an epoch of an id stands in its lock. The code of the result is OK for a
// holder, Locked for a waiter, and NoLock for a lease that contends for nothing. Otherwise the
// result says why the epoch is not live.
func (s *State) Turn(ns, id string, epoch uint64) Result {
	slot, alive := s.leases.FindID(ns, id)
	if !alive || s.leases.At(slot).Epoch != epoch {
		return s.WhyNotLive(ns, id, epoch)
	}

	c := s.locks.Contender(epoch)
	switch {
	case c == nil:
		return s.unchangedResult(core.NoLock)
	case c.Waits():
		return s.unchangedResult(core.Locked)
	}
	return s.unchangedResult(core.OK)
}
