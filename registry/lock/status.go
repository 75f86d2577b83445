package lock

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Status returns a lock with at most that many of its waiters. A lock that nobody uses is free.
func (r *Reader) Status(ns, name string, waiters int) Status {
	l := r.Find(ns, name)
	status := Status{Name: name, Version: l.Version(), Waiting: l.Waiting()}
	leaseOf := func(c *Contender) lease.Lease {
		slot, _ := r.leases.FindEpoch(c.Epoch)
		return r.leases.Copy(slot)
	}
	for _, c := range l.Holders {
		status.Holders = append(status.Holders, leaseOf(c))
	}
	l.EachWaiter(waiters, func(c *Contender) { status.Waiters = append(status.Waiters, leaseOf(c)) })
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

// List calls yield with the locks of a namespace whose names come after one, by name, until it
// returns false.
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

// ScanNames appends the next locks after one, by namespace and name, to found. It appends none
// after the last lock.
func (r *Reader) ScanNames(after core.Identity, found []core.Identity) []core.Identity {
	left := scanStep
	r.Ascend(after.NS, after.ID, func(l *Lock) bool {
		if name := l.Identity; name != after {
			found, left = append(found, name), left-1
		}
		return left > 0
	})
	return found
}

// Status is a copy of one lock, for readers.
type Status struct {
	Name string
	// Version differs whenever the rest does, renewals aside, and is the same on every replica.
	// It is 0 for a free lock, and below 2^53.
	Version uint64
	Holders []lease.Lease // by epoch
	Waiters []lease.Lease // the first ones, by epoch
	Waiting int           // all waiters
	Blocked []BlockedSlot
}

// Summary is one lock of a list.
type Summary struct {
	Name             string
	Version          uint64   // as in Status
	Holders          []string // ids, by epoch
	Waiting, Blocked int
}
