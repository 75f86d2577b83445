package lease

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// Reader reads the live leases of a Table. Its methods may run concurrently.
type Reader struct {
	core *core.State
	slab
	groups
	epochs   slotset.Table
	ids      slotset.Table // by namespace and id
	idSeed   maphash.Seed
	index    index
	children childIndex
	holds    map[holdScope]*Hold
	pingedAt map[uint64]uint64 // by epoch: cluster time of the last ping of each pinged lease
	pingedIn pingedIndex
	ends     EndRecords

	packedBytes int // of all leases
}

// EndRecords finds the leases that have ended.
type EndRecords interface {
	// EndRecordOf returns the end record of an epoch, or false if none is kept.
	EndRecordOf(epoch uint64) (EndRecord, bool)
}

func hashEpoch(epoch uint64) uint64 { return digest.Mix(epoch, digest.SeedC) }

// HashID returns the hash of an id. It is valid for this table only.
func (r *Reader) HashID(ns, id string) uint64 {
	return digest.Mix(maphash.String(r.idSeed, ns), maphash.String(r.idSeed, id))
}

// FindEpoch returns the slot of a live epoch.
func (r *Reader) FindEpoch(epoch uint64) (uint32, bool) {
	if epoch == 0 {
		return 0, false
	}
	// Every heartbeat comes here, so this uses Finder, which the compiler inlines.
	return r.epochs.Finder(hashEpoch(epoch))(func(slot uint32) bool { return r.At(slot).Epoch == epoch })
}

// FindID returns the slot of the lease that holds an id.
func (r *Reader) FindID(ns, id string) (uint32, bool) {
	return r.ids.Find(r.HashID(ns, id), func(slot uint32) bool {
		l := r.At(slot)
		return l.ID() == id && r.Group(l.Group).NS() == ns
	})
}

// Live returns the lease of an epoch that is known to be live.
func (r *Reader) Live(epoch uint64) *Live {
	slot, _ := r.FindEpoch(epoch)
	return r.At(slot)
}

// PrefetchEpoch reads the cell at which FindEpoch begins. It returns the slot in that cell plus one,
// or 0 if the cell is free.
func (r *Reader) PrefetchEpoch(epoch uint64) uint32 { return r.epochs.Prefetch(hashEpoch(epoch)) }

// PrefetchID is PrefetchEpoch for a result of HashID.
func (r *Reader) PrefetchID(hash uint64) uint32 { return r.ids.Prefetch(hash) }

// Get returns the live lease of an id.
func (r *Reader) Get(ns, id string) (Lease, bool) {
	slot, ok := r.FindID(ns, id)
	if !ok {
		return Lease{}, false
	}
	return r.Copy(slot), true
}

// Copy returns a copy of a live lease.
func (r *Reader) Copy(slot uint32) Lease {
	l := r.At(slot)
	g := r.Group(l.Group)
	copied := Lease{
		NS:        g.NS(),
		ID:        l.ID(),
		State:     l.State,
		Epoch:     l.Epoch,
		Seq:       l.Seq,
		TTL:       l.TTL,
		GrantedAt: l.Granted,
		RenewedAt: r.RenewedAt(l),
		Renewals:  l.Renewals,
		Missed:    l.Missed(),
		Revision:  l.Revision,
		Slot:      slot,
	}

	copied.Spec.Unpack(l.Packed.Details())
	copied.Spec.Service = g.Service
	copied.Spec.Port = l.Port
	if l.State == Held {
		copied.HeldReason = r.HeldReason(l)
		copied.Resumes = l.Resumes()
	}
	return copied
}

// ParentOf returns the slot of the parent of a lease, if it has a live one.
func (r *Reader) ParentOf(l *Live) (slot uint32, ok bool) {
	if !l.IsChild() {
		return 0, false
	}
	return r.FindEpoch(l.Relations().Parent.Epoch)
}

// TimedBy returns the slot whose deadline applies to a lease: its own, or its parent's.
func (r *Reader) TimedBy(slot uint32) uint32 {
	if l := r.At(slot); l.FollowsParent() {
		if parent, alive := r.ParentOf(l); alive {
			return parent
		}
	}
	return slot
}

// RenewedAt returns the time of the last renewal. For a child without a TTL, the renewals of its
// parent count too.
func (r *Reader) RenewedAt(l *Live) int64 {
	if !l.FollowsParent() {
		return l.Renewed
	}

	parent := l.Relations().Parent.Epoch
	if slot, alive := r.FindEpoch(parent); alive {
		return max(l.Renewed, r.At(slot).Renewed)
	}
	if ended, kept := r.ends.EndRecordOf(parent); kept {
		return max(l.Renewed, ended.RenewedAt)
	}
	return l.Renewed
}

// Holder returns the id that holds a live epoch. It does not allocate.
func (r *Reader) Holder(epoch uint64) (ns, id string, ok bool) {
	slot, ok := r.FindEpoch(epoch)
	if !ok {
		return "", "", false
	}
	l := r.At(slot)
	return r.Group(l.Group).NS(), l.ID(), true
}

// ServiceOf returns the service of a live epoch, or "".
func (r *Reader) ServiceOf(epoch uint64) string {
	slot, ok := r.FindEpoch(epoch)
	if !ok {
		return ""
	}
	return r.Group(r.At(slot).Group).Service
}

// EpochOf returns the epoch of an id's live lease, or 0.
func (r *Reader) EpochOf(ns, id string) uint64 {
	if slot, alive := r.FindID(ns, id); alive {
		return r.At(slot).Epoch
	}
	return 0
}

// RevisionOf returns Lease.Revision for the live lease of an id, or 0.
func (r *Reader) RevisionOf(ns, id string) uint64 {
	if slot, alive := r.FindID(ns, id); alive {
		return r.At(slot).Revision
	}
	return 0
}

// OnCloseOf returns Spec.OnClose of a live epoch.
func (r *Reader) OnCloseOf(epoch uint64) OnClose {
	slot, alive := r.FindEpoch(epoch)
	if !alive {
		return OnClose{}
	}
	return r.At(slot).Relations().OnClose
}

// Pings returns the cluster time of the last ping of each pinged lease, by epoch. The caller must not
// change the map.
func (r *Reader) Pings() map[uint64]uint64 { return r.pingedAt }

// HasPinged reports whether any live lease is pinged.
func (r *Reader) HasPinged() bool { return len(r.Pings()) > 0 }

// IsPinged reports whether the live lease of an id is pinged.
func (r *Reader) IsPinged(ns, id string) bool {
	slot, alive := r.FindID(ns, id)
	return alive && r.At(slot).IsPinged()
}
