package registry

import (
	"math"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// cascadeStep is how many children one entry ends, holds or releases after their parents.
const cascadeStep = 500

// cascade brings the next children in line with their parents.
func (s *State) cascade() {
	for range s.cascadeStep {
		slot, some := s.leases.NextUnsettledChild()
		if !some {
			return
		}
		s.settleChild(slot)
	}
}

// settleChild ends, holds or releases a child, as its parent was.
func (s *State) settleChild(slot uint32) {
	l := s.leases.At(slot)
	if _, alive := s.leases.ParentOf(l); !alive {
		s.endOrphan(slot, l.Relations().Parent.Epoch)
		return
	}

	s.core.NextRevision()
	if l.State != lease.Held {
		s.setLeaseState(slot, lease.Held, l.State, history.EventHeld)
		return
	}
	s.setLeaseState(slot, l.Resumes(), 0, history.EventReleased)
	s.timer.Renew(slot, l.TTL) // its holder gets the time to renew it, too
}

// endOrphan ends a child for the cause of its parent's end. An event of the type replaced brings a
// new lease, so the children of a parent that was taken over have left.
func (s *State) endOrphan(slot uint32, parent uint64) {
	how, kind := ending{cause: lease.CauseLeft, withParent: true}, history.EventLeft
	if c := s.history.End(parent); c != nil && c.Cause == lease.CauseExpired {
		how.cause, how.overdueMS, how.stallMS, kind = lease.CauseExpired, uint32(min(c.OverdueMS, math.MaxUint32)), c.LeaderStallMS, history.EventExpired
	} else if c != nil && c.Cause == lease.CauseEvicted {
		how.cause, how.evictedBy, kind = lease.CauseEvicted, c.EvictedBy, history.EventEvicted
	} else if c != nil {
		how.failed, how.reason = c.Failed, c.Reason
	}
	s.endByCommand(slot, how, kind)
}

// LimitCascade replaces the steps of cascades and of mail, so that a small simulation has long cascades.
// All replicas of a cluster need the same step, so a node never calls it.
func (r *Replica) LimitCascade(step int) {
	r.cascadeStep = step
	r.mail.LimitCatchUp(step)
}

// Cascading reports whether children wait for an entry to follow their parent, or mailboxes to
// follow their lease.
func (s *State) Cascading() bool {
	return s.leases.HasUnsettledChildren() || s.mail.CatchingUp()
}
