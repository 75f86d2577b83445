package lock

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// Reader reads the locks of a Table. Its methods may run concurrently.
type Reader struct {
	core   *core.State
	leases *lease.Reader

	byName       ordered.Set[*Lock]
	contenders   map[uint64]*Contender // by epoch
	blocked      ordered.Set[*BlockedSlot]
	blockedIn    map[string]uint32 // number of blocked slots by namespace
	contendersIn map[string]int    // number of protectable contenders by namespace
	regular      int               // number of locks for which IsRegular is true
}

// Len returns the number of locks in use.
func (r *Reader) Len() int { return r.byName.Len() }

// CountRegular returns the number of locks in use, apart from those that are only used per request.
func (r *Reader) CountRegular() int { return r.regular }

// Find returns a lock, or an empty one that is not in the table.
func (r *Reader) Find(ns, name string) *Lock {
	empty := &Lock{Identity: core.Identity{NS: ns, ID: name}}
	l, _ := r.byName.Get(empty)
	return cmp.Or(l, empty)
}

// Ascend calls yield with the locks in the order of namespace and name, until it returns false. It
// starts at the given name.
func (r *Reader) Ascend(ns, name string, yield func(*Lock) bool) {
	r.byName.AscendGreaterOrEqual(&Lock{Identity: core.Identity{NS: ns, ID: name}}, yield)
}

// Contender returns the contender of an epoch, or nil.
func (r *Reader) Contender(epoch uint64) *Contender { return r.contenders[epoch] }

// CountContenders returns the number of holders and waiters of all locks.
func (r *Reader) CountContenders() int { return len(r.contenders) }

// ProtectableContenders returns how many contenders of a namespace the lease table counts as protectable.
func (r *Reader) ProtectableContenders(ns string) int { return r.contendersIn[ns] }

// BlockedByNamespace returns the number of blocked slots of each namespace that has any. The caller must
// not change the map.
func (r *Reader) BlockedByNamespace() map[string]uint32 { return r.blockedIn }

// lockOf returns the name of the lock for which a lease can contend.
func (r *Reader) lockOf(live *lease.Live) core.Identity {
	return core.Identity{NS: r.leases.Group(live.Group).NS(), ID: Name(live.ID())}
}
