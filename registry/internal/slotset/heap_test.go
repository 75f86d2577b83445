package slotset

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestHeapKeepsTheLowestRankOnTop(t *testing.T) {
	const slots = 100
	var ranks, places [slots]uint32
	byRank := func(a, b uint32) int { return cmp.Or(cmp.Compare(ranks[a], ranks[b]), cmp.Compare(a, b)) }
	h := NewHeap(func(a, b uint32) bool { return byRank(a, b) < 0 }, func(slot uint32) *uint32 { return &places[slot] })
	var held []uint32
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		slot := r.Uint32N(slots)
		i := slices.Index(held, slot)
		switch {
		case h.Has(slot) != (i >= 0):
			t.Fatalf("Has(%d) = %t", slot, h.Has(slot))
		case i < 0:
			h.Add(slot)
			held = append(held, slot)
		case r.IntN(2) == 0:
			ranks[slot] = r.Uint32N(50)
			h.Fix(slot)
		default:
			h.Remove(slot)
			held = slices.Delete(held, i, i+1)
		}
		if first, some := h.First(); h.Audit() != nil || h.Len() != len(held) || some && first != slices.MinFunc(held, byRank) {
			t.Fatalf("%d of %d slots is on top; audit: %v", first, h.Len(), h.Audit())
		}
	}
}
