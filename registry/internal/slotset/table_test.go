package slotset

import (
	"math/rand/v2"
	"testing"
)

func TestTableFindsWhatItHolds(t *testing.T) {
	const slots = 3000
	r := rand.New(rand.NewPCG(3, 4))
	hashes := make([]uint64, slots)
	for i := range hashes {
		hashes[i] = r.Uint64N(200) * 0x9e3779b97f4a7c15 // many collide
	}
	tab := Table{Hash: func(slot uint32) uint64 { return hashes[slot] }}
	held := make([]bool, slots)
	for range 30_000 {
		slot := r.Uint32N(slots)
		if held[slot] {
			tab.Remove(hashes[slot], slot)
		} else {
			tab.Insert(hashes[slot], slot)
		}
		held[slot] = !held[slot]
		probe := r.Uint32N(slots)
		if _, ok := tab.Find(hashes[probe], func(s uint32) bool { return s == probe }); ok != held[probe] {
			t.Fatalf("slot %d is found: %v", probe, ok)
		}
	}
	for slot, h := range held {
		if h {
			tab.Remove(hashes[slot], uint32(slot))
		}
	}
	for i := range tab.segments {
		if g := &tab.segments[i]; g.used != 0 || len(g.cells) > segmentMin {
			t.Fatalf("an empty segment keeps %d cells, %d used", len(g.cells), g.used)
		}
	}
}

// TestReservedTable: a table with reserved room finds the same slots as one that grew,
// and hardly grows.
func TestReservedTable(t *testing.T) {
	for _, n := range []int{0, 1, 100, 50_000} {
		hashes := make([]uint64, n)
		for i := range hashes {
			hashes[i] = rand.Uint64()
		}
		tab := Table{Hash: func(slot uint32) uint64 { return hashes[slot] }}
		tab.Reserve(n)
		room := tab.cells()
		for slot, h := range hashes {
			tab.Insert(h, uint32(slot))
		}
		if grown := tab.cells(); grown > room+room/16 || n > 1000 && grown > 4*n {
			t.Errorf("%d slots: %d cells were reserved, %d are there", n, room, grown)
		}
		for slot, h := range hashes {
			if got, ok := tab.Find(h, func(s uint32) bool { return hashes[s] == h }); !ok || got != uint32(slot) {
				t.Fatalf("slot %d of %d: found %d, %v", slot, n, got, ok)
			}
		}
	}
}

func (t *Table) cells() (n int) {
	for i := range t.segments {
		n += len(t.segments[i].cells)
	}
	return n
}
