package space

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
)

// side is one of the resources that hold the state.
type side int

const (
	onDisk side = iota
	inMemory
	sides
)

// of returns the part of a footprint that is on this side.
func (s side) of(f core.Footprint) uint64 {
	if s == inMemory {
		return f.Memory
	}
	return f.Disk
}

func (s side) resource() string {
	if s == inMemory {
		return wire.ResourceMemory
	}
	return wire.ResourceDisk
}

// budget says how much state the disk or the memory of one node holds. All sizes are in bytes.
// A node of 868c2b80 reports only Capacity, SteadyCapacity and Allowance.
type budget struct {
	// Limit is the size of the state up to which the node takes leases. It is at least a quarter above Capacity.
	Limit uint64 `json:"limit,omitempty"`
	// Capacity is the size of the state up to which the node takes mail.
	Capacity uint64 `json:"capacity"`
	// SteadyCapacity is Capacity without its dips of less than ten minutes. Tombstones follow it.
	SteadyCapacity uint64 `json:"steady_capacity,omitempty"`
	// HistoryCapacity takes its place for the history, if it is set. Other files can lower it further.
	HistoryCapacity uint64 `json:"history_capacity,omitempty"`
	// Allowance is how much mail the node takes whatever its capacity. So other files stop only a backlog.
	Allowance uint64 `json:"allowance"`

	Size  uint64 `json:"size,omitempty"`  // of the disk, or the memory limit
	Other uint64 `json:"other,omitempty"` // the part of Size that other files or other memory take
	Waste uint64 `json:"waste,omitempty"` // by how much the state is larger than its estimate
}

const (
	// floorShare is the part of the steady capacity that the history keeps, up to maxFloor. Ended
	// incidents keep as much again.
	floorShare = 16
	maxFloor   = 16 << 20
	// tombstoneShare is the part of the steady capacity that tombstones get in any case.
	tombstoneShare = 8
)

// steady returns the steady capacity, or the capacity of a node that reports none.
func (b *budget) steady() uint64 { return cmp.Or(b.SteadyCapacity, b.Capacity) }

func (b *budget) historyCapacity() uint64 { return cmp.Or(b.HistoryCapacity, b.steady()) }

func (b *budget) floor() uint64 { return floorOf(b.historyCapacity()) }

func floorOf(capacity uint64) uint64 { return min(capacity/floorShare, maxFloor) }

// load is the state as one budget counts it, in bytes.
type load struct {
	side side

	leases, mail, tombstones, history, incidents, waste uint64

	measured uint64 // all of it, or 0 if only the estimate is known
}

func (l load) total() uint64 {
	return max(l.measured, l.leases+l.mail+l.tombstones+l.history+l.incidents+l.waste)
}

// essential returns the size of the state without all that gives way, or will if the present capacity lasts.
func (b *budget) essential(l load) uint64 {
	capacity := min(b.Capacity, b.steady())
	floor := floorOf(capacity)

	kept := min(l.history, floor) + min(l.incidents, floor) + min(l.tombstones, capacity/tombstoneShare)
	return l.leases + l.mail + l.waste + kept
}

// leftForMail returns how many more bytes of mail fit; it may be negative. Mail does not wait for
// the history to give way, unless both together would exceed the limit.
func (b *budget) leftForMail(l load) int64 {
	afterTrims := int64(b.Capacity) - int64(b.essential(l))
	meanwhile := int64(cmp.Or(b.Limit, b.Capacity/4*5)) - int64(l.total())
	allowed := int64(b.Allowance) - int64(l.mail+l.tombstones)
	return max(min(afterTrims, meanwhile), allowed)
}

// takesLeases reports whether the state is below the limit, if there is one.
func (b *budget) takesLeases(l load) bool { return b.Limit == 0 || b.essential(l) < b.Limit }

// forTombstones returns how large the tombstones may be. Memory is far smaller than a disk, so there they
// also get what leases and mail leave of half the capacity.
func (b *budget) forTombstones(l load) uint64 {
	share := b.steady() / tombstoneShare
	if l.side == onDisk {
		return share
	}
	return max(share, subOrZero(b.steady()/2, l.leases+l.mail))
}

// spare returns what is left for the history and the ended incidents. They fill the state only up to
// three quarters of the capacity, so that a burst of mail or leases finds free space.
func (b *budget) spare(l load) uint64 {
	return subOrZero(b.historyCapacity()/4*3, l.leases+l.mail+min(l.tombstones, b.forTombstones(l))+l.waste)
}

// forHistory returns how large the history may be. It gives way before the ended incidents do.
func (b *budget) forHistory(l load) uint64 { return max(b.floor(), subOrZero(b.spare(l), l.incidents)) }

// forIncidents returns how large the ended incidents may be.
func (b *budget) forIncidents(l load) uint64 { return max(b.floor(), subOrZero(b.spare(l), b.floor())) }

func subOrZero(a, b uint64) uint64 { return a - min(a, b) }
