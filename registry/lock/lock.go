package lock

import (
	"container/list"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
)

// MaxLimit is the most holders that a lock can have. It bounds the work of a handover.
const MaxLimit = 1000

// Name returns the lock for which an id can contend: the id up to its last colon.
func Name(id string) string { return id[:max(0, strings.LastIndexByte(id, ':'))] }

// Contender is a live lease that holds a lock or waits for it.
type Contender struct {
	Epoch uint64
	// HeldSince is the wall time at which the contender acquired the lock, or 0 if that was before a
	// load. It is not part of the replicated state.
	HeldSince int64
	lock      *Lock
	limit     uint32
	revision  uint64        // of the last change of its lease
	waits     *list.Element // its place in Lock.waiters; nil for a holder

	protectable bool // its lease is protectable; see Table.ProtectableContenders
	perRequest  bool // see lockname.IsPerRequest
}

// Waits reports whether the contender does not hold its lock yet.
func (c *Contender) Waits() bool { return c.waits != nil }

func (c *Contender) digest() uint64  { return digest.Mix(c.Epoch, uint64(c.limit)) }
func (c *Contender) version() uint64 { return digest.Mix(c.Epoch, c.revision) }

// BlockedSlot is the slot of a holder whose lease was ended by somebody else. That holder may keep
// working until its own deadline, so the slot stays occupied until then.
type BlockedSlot struct {
	core.Identity // of the former holder
	Epoch         uint64
	Until         uint64 // cluster time
	limit         uint32
	stored        bool // the store has a record of it
}

// Lock is the queue of one name. It exists while it has contenders or blocked slots. Only the Table
// writes its fields.
//
// The holders are the longest run of the lowest epochs that exceeds no limit: the number of holders
// and blocked slots is at most the lowest of their limits. So the leases and the blocked slots alone
// determine the queue, and a holder never becomes a waiter again.
type Lock struct {
	core.Identity
	Holders []*Contender   // by epoch
	Blocked []*BlockedSlot // by epoch
	waiters list.List      // of *Contender, by epoch
	version uint64         // sum of hashes of the contenders and blocked slots
	regular int            // number of contenders and blocked slots that are not per request
}

// IsRegular reports whether the lock is in use, and not only per request.
func (l *Lock) IsRegular() bool { return l.regular > 0 }

// Version changes with the contenders, their leases and the blocked slots. It is below 2^53.
func (l *Lock) Version() uint64 { return l.version >> 11 }

// Occupied returns the number of held and blocked slots.
func (l *Lock) Occupied() int { return len(l.Holders) + len(l.Blocked) }

// Waiting returns the number of waiters.
func (l *Lock) Waiting() int { return l.waiters.Len() }

// eachWaiter calls f with the first waiters, by epoch, up to a limit.
func (l *Lock) eachWaiter(limit int, f func(*Contender)) {
	for e := l.waiters.Front(); e != nil && limit > 0; e = e.Next() {
		c, _ := e.Value.(*Contender)
		f(c)
		limit--
	}
}

// HasFreeSlot reports whether a newcomer with that limit would hold the lock at once.
func (l *Lock) HasFreeSlot(limit uint32) bool {
	return l.waiters.Len() == 0 && l.Occupied() < int(l.capacity(limit))
}

// capacity returns the lowest of limit and the limits of the occupied slots.
func (l *Lock) capacity(limit uint32) uint32 {
	for _, h := range l.Holders {
		limit = min(limit, h.limit)
	}
	for _, b := range l.Blocked {
		limit = min(limit, b.limit)
	}
	return limit
}

// promote turns waiters into holders while they fit, and returns the new holders.
func (l *Lock) promote() []*Contender {
	if l.waiters.Len() == 0 {
		return nil
	}

	before := len(l.Holders)
	capacity := l.capacity(MaxLimit)
	for first := l.waiters.Front(); first != nil; first = l.waiters.Front() {
		c, _ := first.Value.(*Contender)
		capacity = min(capacity, c.limit)
		if l.Occupied() >= int(capacity) {
			break
		}

		l.waiters.Remove(first)
		c.waits = nil
		l.Holders = append(l.Holders, c)
	}
	return l.Holders[before:]
}
