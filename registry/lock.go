package registry

import "github.com/rollcall/rollcall/registry/core"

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
