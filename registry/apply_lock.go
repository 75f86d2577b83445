package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/record"
)

// Contend grants a lease that joins the queue of the lock Name(Grant.ID). It never takes
// an id over, and the lease has no service, parent or OnClose. It holds the lock from when State.Turn says so until it ends.
//
// The codes are those of Grant, RulesTooOld, and Locked. With Locked, Lease is the first holder.
// If there is none, CurrentEpoch and RemainingMS describe a blocked slot.
type Contend struct {
	Grant Grant
	// Limit is how many may hold the lock together with this lease, itself included: 1 to
	// MaxLimit.
	Limit uint32
	// Try refuses the grant if the lease would have to wait.
	Try bool
}

func (c *Contend) rules() uint32 { return max(core.LockRules, c.Grant.rules()) }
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
	g.IfAbsent, g.Spec.Service, g.Spec.Parent, g.Spec.OnClose = true, "", lease.Parent{}, lease.OnClose{}
	g.Spec.Contends = s.core.Rules >= core.ContenderRules
	l, limit := s.locks.Find(g.NS, lock.Name(g.ID)), min(max(c.Limit, 1), lock.MaxLimit)
	if slot, alive := s.leases.FindID(g.NS, g.ID); c.Try && !alive && !l.HasFreeSlot(limit) {
		if r, repeated := s.repeatedGrant(&g, slot, false); repeated {
			return r
		}
		if len(l.Holders) == 0 {
			b := l.Blocked[0]
			return Result{Code: core.Locked, Revision: s.core.Revision, CurrentEpoch: b.Epoch, RemainingMS: int64(b.Until - min(b.Until, s.core.ClusterMS))}
		}
		slot, _ = s.leases.FindEpoch(l.Holders[0].Epoch)
		return s.presentLease(core.Locked, slot)
	}
	r := s.grantLease(&g, true)
	if r.Code == core.OK {
		s.markContender(r.Lease.Epoch)
		s.locks.Join(l, r.Lease.Epoch, limit)
	}
	return r
}

// markContender marks a live lease as a contender. The timer keeps contenders apart, so it times the
// lease again.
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
	stopped := ended.Cause == lease.CauseExpired || ended.Cause == lease.CauseLeft && !s.entry.inTxn
	s.locks.Leave(c, ended.ID, ended.TTL, stopped)
}

// Turn tells where an epoch of an id stands in its lock. The code of the result is OK for a
// holder, Locked for a waiter, and NoLock for a lease that contends for nothing. Otherwise the
// result says why the epoch is not live.
func (s *State) Turn(ns, id string, epoch uint64) Result {
	if slot, alive := s.leases.FindID(ns, id); !alive || s.leases.At(slot).Epoch != epoch {
		return s.WhyNotLive(ns, id, epoch)
	}
	switch c := s.locks.Contender(epoch); {
	case c == nil:
		return s.unchangedResult(core.NoLock)
	case c.Waits():
		return s.unchangedResult(core.Locked)
	}
	return s.unchangedResult(core.OK)
}
