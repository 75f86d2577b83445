package registry

import (
	"cmp"
	"iter"

	"github.com/rollcall/rollcall/registry/internal/leases"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/record"
)

// cascadeStep is how many children one entry ends, holds or releases after their parents.
const cascadeStep = 500

// kin is the place of a child among those of its parent.
type kin struct {
	parent uint64
	held   byte // 1 if the child is held
	epoch  uint64
}

func kinOf(l *leases.Lease, parent uint64) kin {
	return kin{parent, record.Bit(l.State == leases.Held, 1), l.Epoch}
}

// families finds the children of a lease, and those that have yet to follow their parent. It has
// no records: the leases say which children are left, so every replica continues a cascade alike.
type families struct {
	children ordered.Set[kin]
	// unsettled has every parent that has ended and still has children, or whose children are not
	// all held as it is. It may have others.
	unsettled ordered.Set[uint64]
	step      int // cascadeStep
}

func newFamilies() families {
	const degree = 32
	return families{
		children: ordered.New(degree, func(a, b kin) bool {
			return cmp.Or(cmp.Compare(a.parent, b.parent), cmp.Compare(a.held, b.held), cmp.Compare(a.epoch, b.epoch)) < 0
		}),
		unsettled: ordered.New(degree, cmp.Less[uint64]),
		step:      cascadeStep,
	}
}

// first returns the first child of a parent from a place on.
func (f *families) first(from kin) (kin, bool) {
	k, ok := f.children.Ceiling(from)
	return k, ok && k.parent == from.parent
}

func (f *families) hasChildren(parent uint64) bool {
	_, some := f.first(kin{parent: parent})
	return some
}

// unsettle notes that a lease has ended, or was held or released.
func (f *families) unsettle(epoch uint64) {
	if f.hasChildren(epoch) {
		f.unsettled.ReplaceOrInsert(epoch)
	}
}

func (s *State) addChild(l *leases.Lease, parent uint64) {
	s.families.children.ReplaceOrInsert(kinOf(l, parent))
	if slot, alive := s.leases.FindEpoch(parent); !alive || (s.leases.At(slot).State == leases.Held) != (l.State == leases.Held) {
		s.families.unsettled.ReplaceOrInsert(parent)
	}
}

// cascade brings the next children in line with their parents, the oldest parent first.
func (s *State) cascade() {
	for steps := s.families.step; steps > 0; {
		parent, some := s.families.unsettled.Min()
		if !some {
			return
		}
		if s.settleChild(parent) {
			steps--
		} else {
			s.families.unsettled.Delete(parent)
		}
	}
}

// settleChild ends, holds or releases one child of a parent. It returns false if none needs that.
func (s *State) settleChild(parent uint64) bool {
	parentSlot, alive := s.leases.FindEpoch(parent)
	held := alive && s.leases.At(parentSlot).State == leases.Held
	from := kin{parent: parent, held: record.Bit(alive && !held, 1)}
	k, some := s.families.first(from)
	if !some || alive && k.held != from.held {
		return false
	}
	slot, _ := s.leases.FindEpoch(k.epoch)
	if !alive {
		s.endOrphan(slot, parent)
		return true
	}
	l := s.leases.At(slot)
	s.families.children.Delete(k)
	s.core.NextRevision()
	if held {
		s.setLeaseState(slot, leases.Held, l.State, EventHeld)
	} else {
		s.setLeaseState(slot, l.Resumes(), 0, EventReleased)
		s.timer.renewLease(slot, l.TTL) // its holder gets the time to renew it, too
	}
	s.families.children.ReplaceOrInsert(kinOf(l, parent))
	return true
}

// endOrphan ends a child for the cause of its parent's end. An event of the type replaced brings a
// new lease, so the children of a parent that was taken over have left.
func (s *State) endOrphan(slot uint32, parent uint64) {
	how, kind := ending{cause: CauseLeft, withParent: true}, EventLeft
	if c := s.certificates.byEpoch[parent]; c != nil && c.Cause == CauseExpired {
		how.cause, how.overdueMS, how.stallMS, kind = CauseExpired, clampMS(LeaseTime(c.OverdueMS)), c.JudgeStallMS, EventExpired
	} else if c != nil && c.Cause == CauseEvicted {
		how.cause, how.evictedBy, kind = CauseEvicted, c.EvictedBy, EventEvicted
	} else if c != nil {
		how.failed, how.reason = c.Failed, c.Reason
	}
	s.endByCommand(slot, how, kind)
}

// LimitCascade replaces the steps of cascades and of mail, so that a small simulation has long cascades.
// All replicas of a cluster need the same step, so a node never calls it.
func (r *Replica) LimitCascade(step int) {
	r.families.step = step
	r.mail.LimitCatchUp(step)
}

// Cascading reports whether children wait for an entry to follow their parent, or mailboxes to
// follow their lease.
func (s *State) Cascading() bool {
	return s.families.unsettled.Len() > 0 || s.mail.CatchingUp()
}

// Children returns the live children of an epoch. The state must not change meanwhile.
func (s *State) Children(epoch uint64) iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		s.families.children.AscendRange(kin{parent: epoch}, kin{parent: epoch + 1}, func(k kin) bool {
			slot, _ := s.leases.FindEpoch(k.epoch)
			return yield(s.leaseCopy(slot))
		})
	}
}

// WhyNotLive says why an epoch of an id, such as the parent of a refused Grant, is not live.
func (s *State) WhyNotLive(ns, id string, epoch uint64) Result {
	return s.deadEpochResult(ns, id, epoch)
}

// renewedAt returns the time of the last renewal. Those of its parent count for a child without a TTL.
func (s *State) renewedAt(l *leases.Lease) int64 {
	if !l.FollowsParent() {
		return l.Renewed
	}
	parent := l.Ties().Parent.Epoch
	if slot, alive := s.leases.FindEpoch(parent); alive {
		return max(l.Renewed, s.leases.At(slot).Renewed)
	}
	if c := s.certificates.byEpoch[parent]; c != nil {
		return max(l.Renewed, c.RenewedAt)
	}
	return l.Renewed
}

// sharesHold reports whether a child must not expire by its own TTL, because its parent is held or
// may be about to be.
func (d *Deadlines) sharesHold(slot uint32, now LeaseTime) bool {
	s := d.guard.state
	parent, alive := s.leases.ParentOf(s.leases.At(slot))
	return alive && (s.leases.At(slot).State == leases.Held || s.leases.At(parent).State == leases.Held || d.guard.protects(parent) && *d.deadline(parent) <= now)
}
