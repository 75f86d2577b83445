// Package lock keeps the queues of locks, whose holders and waiters are live leases.
//
// A lock goes to its contenders in the order of their epochs, and never to more than the lowest of
// their limits. A holder that may still be working after its lease has ended blocks its slot until its
// own deadline has passed. The [Table] keeps contenders and blocked slots in the digest and in the
// persisted state. Other packages get a [Reader].
package lock

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// unblockSteps is how many blocked slots one entry frees at most.
const unblockSteps = 100

// Table holds the locks of all namespaces.
type Table struct {
	Reader
	changed, acquired []core.Identity // see TakeChanges

	unflushed      map[uint64]*BlockedSlot // by epoch; nil for a record to delete
	unflushedBytes int
	loaded         []*Contender // during a load: they are in no queue yet
}

// New returns an empty table.
func New(shared *core.State, live *lease.Reader) *Table {
	const degree = 16
	r := Reader{
		core:   shared,
		leases: live,
		byName: ordered.New(degree, func(a, b *Lock) bool {
			return cmp.Or(strings.Compare(a.NS, b.NS), strings.Compare(a.ID, b.ID)) < 0
		}),
		blocked: ordered.New(degree, func(a, b *BlockedSlot) bool {
			return cmp.Or(cmp.Compare(a.Until, b.Until), cmp.Compare(a.Epoch, b.Epoch)) < 0
		}),
		contenders:   make(map[uint64]*Contender),
		blockedIn:    make(map[string]uint32),
		contendersIn: make(map[string]int),
	}
	return &Table{Reader: r, unflushed: make(map[uint64]*BlockedSlot)}
}

// TakeChanges returns the lists for registry.Outcome.Locks and Acquired, and begins new ones.
func (t *Table) TakeChanges() (changed, acquired []core.Identity) {
	changed, acquired = t.changed, t.acquired
	t.changed, t.acquired = nil, nil
	return changed, acquired
}

// Join queues the live lease of an epoch for a lock that Find has returned. The epoch must be the
// highest of the lock.
func (t *Table) Join(l *Lock, epoch uint64, limit uint32) {
	t.enqueue(&Contender{lock: l, Epoch: epoch, limit: limit})
	t.settle(l)
}

// Touch notes that the lease of an epoch has changed with the current revision, if it is a contender.
func (t *Table) Touch(epoch uint64) {
	c := t.contenders[epoch]
	if c == nil {
		return
	}

	c.lock.version -= c.version()
	c.revision = t.core.Revision
	c.lock.version += c.version()
	t.settle(c.lock)
}

// Leave takes a contender whose lease has ended out of its lock. The slot of a holder stays blocked
// for a TTL, unless the holder is known to have stopped working. The block outlasts the holder's own
// deadline: that deadline counts from before the last renewal, and cluster time never runs faster
// than real time.
func (t *Table) Leave(c *Contender, id string, ttl uint32, stopped bool) {
	contender := core.Identity{NS: c.lock.NS, ID: id}
	t.dequeue(c)
	if !c.Waits() && !stopped {
		t.blockFor(&BlockedSlot{Identity: contender, Epoch: c.Epoch, limit: c.limit}, ttl)
	}

	t.changed = append(t.changed, contender)
	t.settle(c.lock)
}

// Release frees the blocked slot of a former holder with a revision of its own, and reports whether
// there was one.
func (t *Table) Release(ns, id string, epoch uint64) bool {
	if t.blockedIn[ns] == 0 {
		return false
	}

	for _, b := range t.Find(ns, Name(id)).Blocked {
		if b.Epoch == epoch && b.ID == id {
			t.free(b)
			return true
		}
	}
	return false
}

// Overdue reports whether a blocked slot is due to be freed at a cluster time.
func (t *Table) Overdue(now uint64) bool {
	b, ok := t.blocked.Min()
	return ok && b.Until <= now
}

// EndEntry frees the blocked slots that are due, each with a revision of its own. Its work is bounded.
func (t *Table) EndEntry() {
	for steps := unblockSteps; steps > 0 && t.Overdue(t.core.ClusterMS); steps-- {
		b, _ := t.blocked.Min()
		t.free(b)
	}
}

// settle follows every change of a lock. It fills the free slots, and notes the changes for
// TakeChanges.
func (t *Table) settle(l *Lock) {
	for _, c := range l.promote() {
		c.HeldSince = t.core.Wall
		t.changed = append(t.changed, core.Identity{NS: l.NS, ID: t.leases.Live(c.Epoch).ID()})
		if !c.perRequest {
			t.acquired = append(t.acquired, l.Identity)
		}
	}

	t.changed = append(t.changed, l.Identity)
	if l.Occupied() == 0 {
		t.byName.Delete(l)
	}
}

// enqueue adds a contender as the last waiter of its lock.
func (t *Table) enqueue(c *Contender) {
	live := t.leases.Live(c.Epoch)
	c.revision = live.Revision
	c.protectable = live.IsProtectable()
	c.perRequest = lockname.IsPerRequest(live.ID())

	t.countUse(c.lock, c.perRequest, 1)
	t.byName.ReplaceOrInsert(c.lock)
	t.contenders[c.Epoch] = c
	t.contendersIn[c.lock.NS] += int(record.Bit(c.protectable, 1))
	c.waits = c.lock.waiters.PushBack(c)

	c.lock.version += c.version()
	t.core.Sum += c.digest()
}

// dequeue removes a holder or a waiter from its lock.
func (t *Table) dequeue(c *Contender) {
	l := c.lock
	delete(t.contenders, c.Epoch)
	t.countUse(l, c.perRequest, -1)
	t.contendersIn[l.NS] -= int(record.Bit(c.protectable, 1))
	if t.contendersIn[l.NS] == 0 {
		delete(t.contendersIn, l.NS)
	}

	l.version -= c.version()
	t.core.Sum -= c.digest()

	if c.Waits() {
		l.waiters.Remove(c.waits)
	} else {
		l.Holders = slices.DeleteFunc(l.Holders, func(h *Contender) bool { return h == c })
	}
}

// blockFor blocks a slot for at least the blocking time of a TTL.
func (t *Table) blockFor(b *BlockedSlot, ttl uint32) {
	b.Until = max(b.Until, core.AddMS(t.core.ClusterMS, blockingTime(ttl)))
	t.block(b)
	t.noteBlocked(b)
}

// free removes a blocked slot with a revision of its own, and hands it to the next waiter.
func (t *Table) free(b *BlockedSlot) {
	t.core.NextRevision()
	t.noteFreed(b)
	t.settle(t.unblock(b))
}

// block adds a blocked slot to its lock, the indexes and the digest.
func (t *Table) block(b *BlockedSlot) {
	l := t.Find(b.NS, Name(b.ID))
	t.byName.ReplaceOrInsert(l)
	i, _ := slices.BinarySearchFunc(l.Blocked, b.Epoch, func(o *BlockedSlot, epoch uint64) int {
		return cmp.Compare(o.Epoch, epoch)
	})
	l.Blocked = slices.Insert(l.Blocked, i, b)
	t.countUse(l, lockname.IsPerRequest(b.ID), 1)

	hash := b.digest()
	l.version += hash
	t.core.Sum += hash

	t.blocked.ReplaceOrInsert(b)
	t.blockedIn[b.NS]++
}

// unblock undoes block, and returns the lock of the slot.
func (t *Table) unblock(b *BlockedSlot) *Lock {
	l := t.Find(b.NS, Name(b.ID))
	l.Blocked = slices.DeleteFunc(l.Blocked, func(o *BlockedSlot) bool { return o == b })
	t.countUse(l, lockname.IsPerRequest(b.ID), -1)

	hash := b.digest()
	l.version -= hash
	t.core.Sum -= hash

	t.blocked.Delete(b)
	t.blockedIn[b.NS]--
	if t.blockedIn[b.NS] == 0 {
		delete(t.blockedIn, b.NS)
	}
	return l
}

// countUse counts a contender or a blocked slot that a lock gains (1) or loses (-1).
func (t *Table) countUse(l *Lock, perRequest bool, change int) {
	if perRequest {
		return
	}

	before := min(l.regular, 1)
	l.regular += change
	t.regular += min(l.regular, 1) - before
}

// blockingTime returns for how many milliseconds a holder with that TTL blocks its slot.
func blockingTime(ttl uint32) uint64 { return uint64(ttl) + uint64(lease.MarginMS(ttl)) }
