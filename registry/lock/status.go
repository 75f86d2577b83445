package lock

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Status is a copy of one lock, for readers.
type Status struct {
	Name string
	// Version changes whenever another field does, except for renewals. It is the same on every
	// replica. It is 0 for a free lock, and below 2^53.
	Version uint64
	Holders []lease.Lease // by epoch
	Waiters []lease.Lease // the first ones, by epoch
	Waiting int           // all waiters
	Blocked []BlockedSlot
}

// Status returns a copy of a lock, with at most that many of its waiters. An unknown lock is free.
func (r *Reader) Status(ns, name string, waiters int) Status {
	l := r.Find(ns, name)
	leaseOf := func(c *Contender) lease.Lease {
		slot, _ := r.leases.FindEpoch(c.Epoch)
		return r.leases.Copy(slot)
	}

	status := Status{Name: name, Version: l.Version(), Waiting: l.Waiting()}
	for _, c := range l.Holders {
		status.Holders = append(status.Holders, leaseOf(c))
	}
	l.eachWaiter(waiters, func(c *Contender) { status.Waiters = append(status.Waiters, leaseOf(c)) })
	for _, b := range l.Blocked {
		status.Blocked = append(status.Blocked, BlockedSlot{Identity: b.Identity, Epoch: b.Epoch, Until: b.Until})
	}
	return status
}

// HasLongQueue reports whether a lock would still have waiters if all its holders left.
func (r *Reader) HasLongQueue(ns, name string) bool {
	l := r.Find(ns, name)
	return l.Waiting() > l.Occupied()
}

// Summary is one lock of a list.
type Summary struct {
	Name             string
	Version          uint64   // as in Status
	Holders          []string // ids, by epoch
	Waiting, Blocked int
}

// List calls yield with the locks of a namespace, sorted by name, until it returns false. It starts
// after the given name.
func (r *Reader) List(ns, after string, yield func(Summary) bool) {
	r.Ascend(ns, after+"\x00", func(l *Lock) bool {
		if l.NS != ns {
			return false
		}

		summary := Summary{Name: l.ID, Version: l.Version(), Waiting: l.Waiting(), Blocked: len(l.Blocked)}
		for _, c := range l.Holders {
			_, id, _ := r.leases.Holder(c.Epoch)
			summary.Holders = append(summary.Holders, id)
		}
		return yield(summary)
	})
}

// HeldSince returns when the first holder of a lock acquired it, or 0 if this replica has not seen that.
func (r *Reader) HeldSince(ns, name string) int64 {
	if l := r.Find(ns, name); len(l.Holders) > 0 {
		return l.Holders[0].HeldSince
	}
	return 0
}

// scanStep is how many locks one step of a scan reads.
const scanStep = 1024

// ScanNames appends the names of up to scanStep locks to found, sorted by namespace and name. It
// starts after the given name, and appends nothing after the last lock.
func (r *Reader) ScanNames(after core.Identity, found []core.Identity) []core.Identity {
	left := scanStep
	r.Ascend(after.NS, after.ID, func(l *Lock) bool {
		if l.Identity != after {
			found = append(found, l.Identity)
			left--
		}
		return left > 0
	})
	return found
}
