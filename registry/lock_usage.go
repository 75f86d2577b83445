package registry

// LockUsage counts the slots and waiters of a lock, for metrics.
type LockUsage struct {
	Holders, Waiters, Blocked int
	FirstHolders              []string // ids, by epoch
}

// InUse reports whether the lock has a contender or a blocked slot.
func (u *LockUsage) InUse() bool { return u.Holders+u.Blocked > 0 }

// LockUsage returns the counts of a lock, and the ids of at most that many holders. Unlike Lock,
// it copies no lease.
func (s *State) LockUsage(name Identity, holders int) LockUsage {
	l := s.locks.find(name.NS, name.ID)
	u := LockUsage{Holders: len(l.holders), Waiters: l.waiters.Len(), Blocked: len(l.blocked)}
	for _, c := range l.holders[:min(holders, len(l.holders))] {
		_, id, _ := s.Holder(c.epoch)
		u.FirstHolders = append(u.FirstHolders, id)
	}
	return u
}

// CountLocks returns the number of locks in use.
func (s *State) CountLocks() int { return s.locks.byName.Len() }

// LockTrace names a lock in use.
type LockTrace struct {
	Name  Identity
	Epoch uint64 // of its first holder, or else of its first blocked slot
}

// LocksInUse returns the locks of the wanted namespaces. It skips any other namespace in one step.
func (s *State) LocksInUse(wanted func(ns string) bool) (found []LockTrace) {
	for next := new(lock); next != nil; {
		from := next
		next = nil
		s.locks.byName.AscendGreaterOrEqual(from, func(l *lock) bool {
			switch {
			case !wanted(l.NS):
				next = &lock{Identity: Identity{NS: l.NS + "\x00"}}
			case len(l.holders) > 0:
				found = append(found, LockTrace{l.Identity, l.holders[0].epoch})
			default:
				found = append(found, LockTrace{l.Identity, l.blocked[0].epoch})
			}
			return next == nil
		})
	}
	return found
}
