package lock

import "github.com/rollcall/rollcall/registry/core"

// Usage counts the slots and waiters of a lock, for metrics.
type Usage struct {
	Holders, Waiters, Blocked int
	FirstHolders              []string // ids, by epoch
	Regular                   bool     // it is in use, and not only per request
}

// Usage returns the counts of a lock, and the ids of at most that many holders. Unlike Status,
// it copies no lease.
func (r *Reader) Usage(name core.Identity, holders int) Usage {
	l := r.Find(name.NS, name.ID)
	u := Usage{
		Holders: len(l.Holders),
		Waiters: l.Waiting(),
		Blocked: len(l.Blocked),
		Regular: l.IsRegular(),
	}

	for _, c := range l.Holders[:min(holders, len(l.Holders))] {
		_, id, _ := r.leases.Holder(c.Epoch)
		u.FirstHolders = append(u.FirstHolders, id)
	}
	return u
}

// Trace names a lock in use.
type Trace struct {
	Name  core.Identity
	Epoch uint64 // of its first holder, or else of its first blocked slot
}

// InUse returns the locks of the wanted namespaces, as CountRegular counts them. It skips any other
// namespace in one step.
func (r *Reader) InUse(wanted func(ns string) bool) (found []Trace) {
	for next := new(core.Identity); next != nil; {
		from := next
		next = nil
		r.Ascend(from.NS, from.ID, func(l *Lock) bool {
			switch {
			case !wanted(l.NS):
				next = &core.Identity{NS: l.NS + "\x00"} // seek to the following namespace
			case !l.IsRegular():
			case len(l.Holders) > 0:
				found = append(found, Trace{Name: l.Identity, Epoch: l.Holders[0].Epoch})
			default:
				found = append(found, Trace{Name: l.Identity, Epoch: l.Blocked[0].Epoch})
			}
			return next == nil
		})
	}
	return found
}
