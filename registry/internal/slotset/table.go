// Package slotset has collections of slots, the indexes of records in a slab. The collections hold
// no pointers, so that a million slots cost the garbage collector nothing.
package slotset

import (
	"math"
	"math/bits"
)

// Table is a hash table of slots with open addressing and linear probing. A cell has four
// bytes and no pointer. The table has no keys, so callers compare with the record in the
// slab. It consists of segments that grow one by one, so that no single insert has to move
// all slots.
type Table struct {
	segments [segments]segment
	Hash     func(slot uint32) uint64 // returns the hash of a slot in the table
}

const (
	segmentBits = 6
	segments    = 1 << segmentBits
	segmentMin  = 8 // fewest cells of a segment that has slots
)

// segment is one part of a table.
type segment struct {
	cells []cell
	used  int
}

// cell is 0 if it is free. Else it holds a slot + 1, and in its lowest bits how far it is from the
// home of its hash. So probes pass most other cells without reading their records, each of which
// would be a cache miss.
type cell uint32

const (
	distanceBits = 3
	farAway      = 1<<distanceBits - 1 // this distance or more
	// MaxSlots limits the slots of a table. So many leases would take 150 GB.
	MaxSlots = 1<<(32-distanceBits) - 1
)

func newCell(slot uint32, distance int) cell {
	return cell(slot+1)<<distanceBits | cell(min(distance, farAway))
}

func (c cell) slot() uint32  { return uint32(c>>distanceBits) - 1 }
func (c cell) distance() int { return int(c & farAway) }

// mayBeAt tells whether the cell may be that far from its home.
func (c cell) mayBeAt(distance int) bool { return c.distance() == min(distance, farAway) }

func (t *Table) segment(hash uint64) *segment {
	return &t.segments[hash>>(64-segmentBits)]
}

// Find returns the slot with that hash for which match returns true.
func (t *Table) Find(hash uint64, match func(slot uint32) bool) (uint32, bool) {
	return t.Finder(hash)(match)
}

// Finder is Find for hot paths. If its result is called at once with a function literal, the compiler
// inlines both, which it does not do for Find.
func (t *Table) Finder(hash uint64) func(match func(slot uint32) bool) (uint32, bool) {
	return func(match func(slot uint32) bool) (uint32, bool) {
		g := t.segment(hash)
		if g.used == 0 {
			return 0, false
		}
		for i, d := g.home(hash), 0; g.cells[i] != 0; i, d = g.next(i), d+1 {
			if c := g.cells[i]; c.mayBeAt(d) && match(c.slot()) {
				return c.slot(), true
			}
		}
		return 0, false
	}
}

// Prefetch reads the cell at which the search for a hash begins. It returns the slot in that cell
// plus one, or 0 if the cell is free, so that the caller can prefetch the record too.
func (t *Table) Prefetch(hash uint64) uint32 {
	if g := t.segment(hash); g.used > 0 {
		return uint32(g.cells[g.home(hash)] >> distanceBits)
	}
	return 0
}

// Len returns the number of slots.
func (t *Table) Len() (n int) {
	for i := range t.segments {
		n += t.segments[i].used
	}
	return n
}

// Insert adds a slot, which must not be in the table.
func (t *Table) Insert(hash uint64, slot uint32) {
	if slot >= MaxSlots {
		panic("slotset: too many records for a table")
	}
	g := t.segment(hash)
	if g.used*3 >= len(g.cells)*2 {
		g.resize(max(segmentMin, 2*len(g.cells)), t.Hash)
	}
	g.place(hash, slot)
	g.used++
}

// Swap replaces a slot of the table by another one with the same hash.
func (t *Table) Swap(hash uint64, old, slot uint32) {
	g := t.segment(hash)
	i := g.indexOf(hash, old)
	g.cells[i] = newCell(slot, g.cells[i].distance())
}

// Remove removes a slot, which must be in the table. Slots behind it move back, so that no
// tombstones are needed.
func (t *Table) Remove(hash uint64, slot uint32) {
	g := t.segment(hash)
	hole := g.indexOf(hash, slot)
	for i := g.next(hole); g.cells[i] != 0; i = g.next(i) {
		c := g.cells[i]
		d := c.distance()
		if d == farAway {
			d = g.distance(g.home(t.Hash(c.slot())), i)
		}
		if back := g.distance(hole, i); d >= back {
			g.cells[hole], hole = newCell(c.slot(), d-back), i
		}
	}
	g.cells[hole] = 0
	g.used--
	if n := len(g.cells); n > segmentMin && g.used*8 < n {
		g.resize(n/2, t.Hash)
	}
}

// Reserve allocates cells for n slots in an empty table. The number of slots in a segment varies
// by about its square root. Three times that root is added, so that hardly any segment has
// to grow.
func (t *Table) Reserve(n int) {
	each := float64(n) / segments
	cells := 3 * int(each+3*math.Sqrt(each)) / 2
	for i := range t.segments {
		t.segments[i].cells = make([]cell, max(segmentMin, 1<<bits.Len(uint(cells))))
	}
}

func (g *segment) home(hash uint64) int      { return int(hash) & (len(g.cells) - 1) }
func (g *segment) next(i int) int            { return (i + 1) & (len(g.cells) - 1) }
func (g *segment) distance(from, to int) int { return (to - from) & (len(g.cells) - 1) }

// indexOf returns the index of the cell of a slot, which must be in the segment.
func (g *segment) indexOf(hash uint64, slot uint32) int {
	i := g.home(hash)
	for g.cells[i].slot() != slot {
		i = g.next(i)
	}
	return i
}

func (g *segment) place(hash uint64, slot uint32) {
	i, d := g.home(hash), 0
	for g.cells[i] != 0 {
		i, d = g.next(i), d+1
	}
	g.cells[i] = newCell(slot, d)
}

func (g *segment) resize(size int, hash func(uint32) uint64) {
	old := g.cells
	g.cells = make([]cell, size)
	for _, c := range old {
		if c != 0 {
			g.place(hash(c.slot()), c.slot())
		}
	}
}
