package registry

import (
	"math"
	"math/bits"
)

// table is a hash table of slots with open addressing and linear probing. A cell has four
// bytes and no pointer. The table has no keys, so callers compare with the lease in the
// slab. It consists of segments that grow one by one, so that no single insert has to move
// all slots.
type table struct {
	segments [segments]segment
	hash     func(slot uint32) uint64 // returns the hash of a slot in the table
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
	// maxSlots limits the slots of a table. So many leases would take 150 GB.
	maxSlots = 1<<(32-distanceBits) - 1
)

func newCell(slot uint32, distance int) cell {
	return cell(slot+1)<<distanceBits | cell(min(distance, farAway))
}

func (c cell) slot() uint32  { return uint32(c>>distanceBits) - 1 }
func (c cell) distance() int { return int(c & farAway) }

// mayBeAt tells whether the cell may be that far from its home.
func (c cell) mayBeAt(distance int) bool { return c.distance() == min(distance, farAway) }

func (t *table) segment(hash uint64) *segment {
	return &t.segments[hash>>(64-segmentBits)]
}

// find returns the slot with that hash for which match returns true.
func (t *table) find(hash uint64, match func(slot uint32) bool) (uint32, bool) {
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

// insert adds a slot, which must not be in the table.
func (t *table) insert(hash uint64, slot uint32) {
	if slot >= maxSlots {
		panic("registry: too many records for a table")
	}
	g := t.segment(hash)
	if g.used*3 >= len(g.cells)*2 {
		g.resize(max(segmentMin, 2*len(g.cells)), t.hash)
	}
	g.place(hash, slot)
	g.used++
}

// swap replaces a slot of the table by another one with the same hash.
func (t *table) swap(hash uint64, old, slot uint32) {
	g := t.segment(hash)
	i := g.indexOf(hash, old)
	g.cells[i] = newCell(slot, g.cells[i].distance())
}

// remove removes a slot, which must be in the table. Slots behind it move back, so that no
// tombstones are needed.
func (t *table) remove(hash uint64, slot uint32) {
	g := t.segment(hash)
	hole := g.indexOf(hash, slot)
	for i := g.next(hole); g.cells[i] != 0; i = g.next(i) {
		c := g.cells[i]
		d := c.distance()
		if d == farAway {
			d = g.distance(g.home(t.hash(c.slot())), i)
		}
		if back := g.distance(hole, i); d >= back {
			g.cells[hole], hole = newCell(c.slot(), d-back), i
		}
	}
	g.cells[hole] = 0
	g.used--
	if n := len(g.cells); n > segmentMin && g.used*8 < n {
		g.resize(n/2, t.hash)
	}
}

// reserve makes room for n slots in an empty table. The number of slots in a segment varies
// by about its square root. Three times that root is added, so that hardly any segment has
// to grow.
func (t *table) reserve(n int) {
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

// homeCell returns the cell at which the search for a hash begins.
func (t *table) homeCell(hash uint64) cell {
	if g := t.segment(hash); g.used > 0 {
		return g.cells[g.home(hash)]
	}
	return 0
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
