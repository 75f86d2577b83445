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
		slot, ok := s.leases.NextUnsettledChild()
		if !ok {
			return
		}
		s.settleChild(slot)
	}
}

// settleChild ends, holds or releases a child, so that it matches its parent.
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
	s.timer.Renew(slot, l.TTL) // the child's holder needs time to renew it, too
}

// endOrphan ends a child with the cause of its parent's end. An event of type replaced announces a
// new lease, so the children of a parent that was taken over count as having left.
func (s *State) endOrphan(slot uint32, parentEpoch uint64) {
	how := ending{cause: lease.CauseLeft, withParent: true}
	kind := history.EventLeft

	if parent := s.history.End(parentEpoch); parent != nil {
		switch parent.Cause {
		case lease.CauseExpired:
			kind = history.EventExpired
			how.cause = lease.CauseExpired
			how.overdueMS = uint32(min(parent.OverdueMS, math.MaxUint32))
			how.stallMS = parent.LeaderStallMS
		case lease.CauseEvicted:
			kind = history.EventEvicted
			how.cause = lease.CauseEvicted
			how.evictedBy = parent.EvictedBy
		default:
			how.failed = parent.Failed
			how.reason = parent.Reason
		}
	}

	s.endByCommand(slot, how, kind)
}

// LimitCascade sets how many children and mailboxes catch up in one entry, so that a small simulation has long cascades.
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
