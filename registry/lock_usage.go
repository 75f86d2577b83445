package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/locks"
)

// LockUsage counts the slots and waiters of a lock, for metrics.
type LockUsage struct {
	Holders, Waiters, Blocked int
	FirstHolders              []string // ids, by epoch
	Regular                   bool     // it is in use, and not only per request
}

// LockUsage returns the counts of a lock, and the ids of at most that many holders. Unlike Lock,
// it copies no lease.
func (s *State) LockUsage(name core.Identity, holders int) LockUsage {
	l := s.locks.Find(name.NS, name.ID)
	u := LockUsage{Holders: len(l.Holders), Waiters: l.Waiting(), Blocked: len(l.Blocked), Regular: l.IsRegular()}
	for _, c := range l.Holders[:min(holders, len(l.Holders))] {
		_, id, _ := s.leases.Holder(c.Epoch)
		u.FirstHolders = append(u.FirstHolders, id)
	}
	return u
}

// CountLocks returns the number of locks in use, apart from those that are only used per request.
func (s *State) CountLocks() int { return s.locks.CountRegular() }

// LockTrace names a lock in use.
type LockTrace struct {
	Name  core.Identity
	Epoch uint64 // of its first holder, or else of its first blocked slot
}

// LocksInUse returns the locks of the wanted namespaces, as CountLocks counts them. It skips any other
// namespace in one step.
func (s *State) LocksInUse(wanted func(ns string) bool) (found []LockTrace) {
	for next := new(core.Identity); next != nil; {
		from := next
		next = nil
		s.locks.Ascend(from.NS, from.ID, func(l *locks.Lock) bool {
			switch {
			case !wanted(l.NS):
				next = &core.Identity{NS: l.NS + "\x00"}
			case !l.IsRegular():
			case len(l.Holders) > 0:
				found = append(found, LockTrace{l.Identity, l.Holders[0].Epoch})
			default:
				found = append(found, LockTrace{l.Identity, l.Blocked[0].Epoch})
			}
			return next == nil
		})
	}
	return found
}
