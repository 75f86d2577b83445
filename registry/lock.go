package registry

import (
	"cmp"
	"container/list"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// LockName returns the lock for which an id can contend: the id up to its last colon.
func LockName(id string) string { return id[:max(0, strings.LastIndexByte(id, ':'))] }

// contender is a live lease that holds a lock or waits for it.
type contender struct {
	lock     *lock
	epoch    uint64
	limit    uint32
	revision uint64        // of the last change of its lease
	waits    *list.Element // its place in lock.waiters; nil for a holder

	protectable bool // its lease is protectable, so the guard has to subtract it from its count
}

func (c *contender) digest() uint64  { return digest.Mix(c.epoch, uint64(c.limit)) }
func (c *contender) version() uint64 { return digest.Mix(c.epoch, c.revision) }

// blockedSlot is the slot of a holder that was ended by somebody else. That holder may keep
// working until its own deadline, so nobody gets the slot before.
type blockedSlot struct {
	Identity // of the former holder
	epoch    uint64
	limit    uint32
	until    uint64 // cluster time
	stored   bool   // the durable image has a record of it
}

// lock is the queue of one name. It exists while it has contenders or blocked slots.
//
// The holders are the longest run of the lowest epochs that exceeds no limit: together with
// the blocked slots they are at most as many as the lowest limit among them all. So the queue
// follows from the leases and blocked slots alone, and a holder never becomes a waiter again.
type lock struct {
	Identity
	holders []*contender   // by epoch
	waiters list.List      // of *contender, by epoch
	blocked []*blockedSlot // by epoch
	version uint64         // sum of hashes of the contenders and blocked slots
}

func (l *lock) occupied() int { return len(l.holders) + len(l.blocked) }

// capacity returns the lowest of limit and the limits of the occupied slots.
func (l *lock) capacity(limit uint32) uint32 {
	for _, h := range l.holders {
		limit = min(limit, h.limit)
	}
	for _, b := range l.blocked {
		limit = min(limit, b.limit)
	}
	return limit
}

// queue returns the holders and then the waiters.
func (l *lock) queue() []*contender {
	all := slices.Clone(l.holders)
	for e := l.waiters.Front(); e != nil; e = e.Next() {
		c, _ := e.Value.(*contender)
		all = append(all, c)
	}
	return all
}

// hasFreeSlot reports whether a newcomer with that limit would hold the lock at once.
func (l *lock) hasFreeSlot(limit uint32) bool {
	return l.waiters.Len() == 0 && l.occupied() < int(l.capacity(limit))
}

// promote makes holders of as many waiters as fit, and returns them.
func (l *lock) promote() []*contender {
	before := len(l.holders)
	if l.waiters.Len() == 0 {
		return nil
	}
	capacity := l.capacity(MaxLockLimit)
	for first := l.waiters.Front(); first != nil; first = l.waiters.Front() {
		c, _ := first.Value.(*contender)
		if capacity = min(capacity, c.limit); l.occupied() >= int(capacity) {
			break
		}
		l.waiters.Remove(first)
		c.waits, l.holders = nil, append(l.holders, c)
	}
	return l.holders[before:]
}

// lockTable holds all locks of a State.
type lockTable struct {
	byName       ordered.Set[*lock]
	contenders   map[uint64]*contender // by epoch
	blocked      ordered.Set[*blockedSlot]
	blockedIn    map[string]uint32 // number of blocked slots by namespace
	contendersIn map[string]int    // and of protectable contenders
}

func newLockTable() lockTable {
	const degree = 16
	return lockTable{
		byName: ordered.New(degree, func(a, b *lock) bool {
			return cmp.Or(strings.Compare(a.NS, b.NS), strings.Compare(a.ID, b.ID)) < 0
		}),
		blocked: ordered.New(degree, func(a, b *blockedSlot) bool {
			return cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.epoch, b.epoch)) < 0
		}),
		contenders:   make(map[uint64]*contender),
		blockedIn:    make(map[string]uint32),
		contendersIn: make(map[string]int),
	}
}

// find returns a lock, or an empty one that is not in the table.
func (t *lockTable) find(ns, name string) *lock {
	empty := &lock{Identity: Identity{ns, name}}
	l, _ := t.byName.Get(empty)
	return cmp.Or(l, empty)
}

// enqueue adds a contender, whose epoch must be the highest of the lock, as a waiter.
func (t *lockTable) enqueue(c *contender) {
	t.byName.ReplaceOrInsert(c.lock)
	t.contenders[c.epoch] = c
	t.contendersIn[c.lock.NS] += int(record.Bit(c.protectable, 1))
	c.waits = c.lock.waiters.PushBack(c)
	c.lock.version += c.version()
}

func (t *lockTable) dequeue(c *contender) {
	l := c.lock
	delete(t.contenders, c.epoch)
	if t.contendersIn[l.NS] -= int(record.Bit(c.protectable, 1)); t.contendersIn[l.NS] == 0 {
		delete(t.contendersIn, l.NS)
	}
	l.version -= c.version()
	if c.waits != nil {
		l.waiters.Remove(c.waits)
	} else {
		l.holders = slices.DeleteFunc(l.holders, func(h *contender) bool { return h == c })
	}
}

func (t *lockTable) block(b *blockedSlot) {
	l := t.find(b.NS, LockName(b.ID))
	t.byName.ReplaceOrInsert(l)
	i, _ := slices.BinarySearchFunc(l.blocked, b.epoch, func(o *blockedSlot, epoch uint64) int { return cmp.Compare(o.epoch, epoch) })
	l.blocked = slices.Insert(l.blocked, i, b)
	l.version += b.digest()
	t.blocked.ReplaceOrInsert(b)
	t.blockedIn[b.NS]++
}

// unblock frees a slot, and returns its lock.
func (t *lockTable) unblock(b *blockedSlot) *lock {
	l := t.find(b.NS, LockName(b.ID))
	l.blocked = slices.DeleteFunc(l.blocked, func(o *blockedSlot) bool { return o == b })
	l.version -= b.digest()
	t.blocked.Delete(b)
	if t.blockedIn[b.NS]--; t.blockedIn[b.NS] == 0 {
		delete(t.blockedIn, b.NS)
	}
	return l
}

// due returns a blocked slot whose time is over at a cluster time, or nil.
func (t *lockTable) due(now uint64) *blockedSlot {
	if b, ok := t.blocked.Min(); ok && b.until <= now {
		return b
	}
	return nil
}

// LockStatus is a copy of one lock, for readers.
type LockStatus struct {
	Name string
	// Version differs whenever the rest does, renewals aside, and is the same on every replica.
	// It is 0 for a free lock, and below 2^53.
	Version uint64
	Holders []Lease // by epoch
	Waiters []Lease // the first ones, by epoch
	Waiting int     // all waiters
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
	l := s.locks.find(ns, name)
	status := LockStatus{Name: name, Version: l.version >> 11, Waiting: l.waiters.Len()}
	lease := func(c *contender) Lease {
		slot, _ := s.leases.FindEpoch(c.epoch)
		return s.leaseCopy(slot)
	}
	for _, c := range l.holders {
		status.Holders = append(status.Holders, lease(c))
	}
	for e := l.waiters.Front(); e != nil && len(status.Waiters) < waiters; e = e.Next() {
		c, _ := e.Value.(*contender)
		status.Waiters = append(status.Waiters, lease(c))
	}
	for _, b := range l.blocked {
		status.Blocked = append(status.Blocked, BlockedSlot{ID: b.ID, Epoch: b.epoch, Until: b.until})
	}
	return status
}

// HasLongQueue reports whether a lock would still have waiters if all its holders left.
func (s *State) HasLongQueue(ns, name string) bool {
	l := s.locks.find(ns, name)
	return l.waiters.Len() > l.occupied()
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
	s.locks.byName.AscendGreaterOrEqual(&lock{Identity: Identity{ns, after + "\x00"}}, func(l *lock) bool {
		if l.NS != ns {
			return false
		}
		summary := LockSummary{Name: l.ID, Version: l.version >> 11, Waiting: l.waiters.Len(), Blocked: len(l.blocked)}
		for _, c := range l.holders {
			_, id, _ := s.Holder(c.epoch)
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
	switch c := s.locks.contenders[epoch]; {
	case c == nil:
		return s.unchangedResult(NoLock)
	case c.waits != nil:
		return s.unchangedResult(Locked)
	}
	return s.unchangedResult(OK)
}
