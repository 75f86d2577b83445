package top

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestListFindsThePageOfTheSortedList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 2000 {
		scale := 1
		if round < 20 {
			scale = 200 // long enough for samples
		}
		offset, limit, all := random.IntN(60*scale), 1+random.IntN(20), make([]int, random.IntN(300*scale))
		top := New(offset, limit, func(a, b *int) int { return cmp.Compare(*a, *b) })
		for i := range all {
			all[i] = random.IntN(100 * scale)
			top.Add(all[i])
		}
		slices.Sort(all)
		if got, want := top.Page(), all[min(offset, len(all)):min(offset+limit, len(all))]; !slices.Equal(got, want) {
			t.Fatalf("offset %d of %d: got %v, want %v", offset, len(all), got, want)
		}
	}
}
