package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/locks"
	"github.com/rollcall/rollcall/registry/lease"
)

// LockName returns the lock for which an id can contend: the id up to its last colon.
func LockName(id string) string { return locks.Name(id) }

// LockStatus is a copy of one lock, for readers.
type LockStatus struct {
	Name string
	// Version differs whenever the rest does, renewals aside, and is the same on every replica.
	// It is 0 for a free lock, and below 2^53.
	Version uint64
	Holders []lease.Lease // by epoch
	Waiters []lease.Lease // the first ones, by epoch
	Waiting int           // all waiters
	Blocked []BlockedSlot
}

// BlockedSlot is a slot of a lock whose holder was evicted, replaced or removed by a restore.
type BlockedSlot struct {
	ID    string
	Epoch uint64
	Until uint64 // cluster time
}

// Lock returns a lock with at most that many of its waiters. A lock that nobody uses is free.
func (s *State) Lock(ns, name string, waiters int) LockStatus {
	l := s.locks.Find(ns, name)
	status := LockStatus{Name: name, Version: l.Version(), Waiting: l.Waiting()}
	lease := func(c *locks.Contender) lease.Lease {
		slot, _ := s.leases.FindEpoch(c.Epoch)
		return s.leases.Copy(slot)
	}
	for _, c := range l.Holders {
		status.Holders = append(status.Holders, lease(c))
	}
	l.EachWaiter(waiters, func(c *locks.Contender) { status.Waiters = append(status.Waiters, lease(c)) })
	for _, b := range l.Blocked {
		status.Blocked = append(status.Blocked, BlockedSlot{ID: b.ID, Epoch: b.Epoch, Until: b.Until})
	}
	return status
}

// HasLongQueue reports whether a lock would still have waiters if all its holders left.
func (s *State) HasLongQueue(ns, name string) bool {
	l := s.locks.Find(ns, name)
	return l.Waiting() > l.Occupied()
}

// LockSummary is one lock of a list.
type LockSummary struct {
	Name             string
	Version          uint64   // as in LockStatus
	Holders          []string // ids, by epoch
	Waiting, Blocked int
}

// Locks calls yield with the locks of a namespace whose names come after one, by name, until it
// returns false.
func (s *State) Locks(ns, after string, yield func(LockSummary) bool) {
	s.locks.Ascend(ns, after+"\x00", func(l *locks.Lock) bool {
		if l.NS != ns {
			return false
		}
		summary := LockSummary{Name: l.ID, Version: l.Version(), Waiting: l.Waiting(), Blocked: len(l.Blocked)}
		for _, c := range l.Holders {
			_, id, _ := s.leases.Holder(c.Epoch)
			summary.Holders = append(summary.Holders, id)
		}
		return yield(summary)
	})
}

// Turn tells where an epoch of an id stands in its lock. The code of the result is OK for a
// holder, Locked for a waiter, and NoLock for a lease that contends for nothing. Otherwise the
// result says why the epoch is not live.
func (s *State) Turn(ns, id string, epoch uint64) Result {
	if slot, alive := s.leases.FindID(ns, id); !alive || s.leases.At(slot).Epoch != epoch {
		return s.deadEpochResult(ns, id, epoch)
	}
	switch c := s.locks.Contender(epoch); {
	case c == nil:
		return s.unchangedResult(core.NoLock)
	case c.Waits():
		return s.unchangedResult(core.Locked)
	}
	return s.unchangedResult(core.OK)
}

// OccupiedSlots are the held and blocked slots of all locks. Their holders may still be working
// when a backup replaces the state; see Restoration.
type OccupiedSlots struct{ slots []locks.BlockedSlot }

// OccupiedSlots returns a copy of the held and blocked slots, for a Restoration.
func (s *State) OccupiedSlots() *OccupiedSlots { return &OccupiedSlots{s.locks.OccupiedSlots()} }
