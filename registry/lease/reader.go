package lease

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/core"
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
	ends     EndRecords

	packedBytes int // of all leases
}

// EndRecords finds the leases that have ended.
type EndRecords interface {
	// EndRecordOf returns the end record of an epoch, or false if none is kept.
	EndRecordOf(epoch uint64) (EndRecord, bool)
}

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
	v := Lease{
		NS: g.NS(), ID: l.ID(), State: l.State, Epoch: l.Epoch, Seq: l.Seq, TTL: l.TTL,
		GrantedAt: l.Granted, RenewedAt: r.RenewedAt(l), Renewals: l.Renewals, Missed: l.Missed(),
		Revision: l.Revision, Slot: slot,
	}
	v.Spec.Unpack(l.Packed.Details())
	v.Spec.Service, v.Spec.Port = g.Service, l.Port
	if l.State == Held {
		v.HeldReason, v.Resumes = r.HeldReason(l), l.Resumes()
	}
	return v
}

// RenewedAt returns the time of the last renewal. Those of its parent count for a child without a TTL.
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
	if slot, lives := r.FindID(ns, id); lives {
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

// HasPinged reports whether any live lease is pinged.
func (r *Reader) HasPinged() bool { return len(r.Pings()) > 0 }

// IsPinged reports whether the live lease of an id is pinged.
func (r *Reader) IsPinged(ns, id string) bool {
	slot, alive := r.FindID(ns, id)
	return alive && r.At(slot).IsPinged()
}
