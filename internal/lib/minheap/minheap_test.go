package minheap

import (
	"container/heap"
	"slices"
	"testing"
)

type item struct{ key, index int }

func (a *item) Before(b *item) bool { return a.key < b.key }
func (a *item) SetIndex(i int)      { a.index = i }

func TestElementsKnowTheirIndexAndLeaveInOrder(t *testing.T) {
	var h Heap[*item]
	items := map[int]*item{}
	for _, key := range []int{5, 1, 9, 3, 7, 2} {
		items[key] = &item{key: key}
		heap.Push(&h, items[key])
	}

	heap.Remove(&h, items[3].index)
	items[9].key = 0
	heap.Fix(&h, items[9].index)

	var keys []int
	for len(h) > 0 {
		keys = append(keys, heap.Pop(&h).(*item).key)
	}
	if want := []int{0, 1, 2, 5, 7}; !slices.Equal(keys, want) {
		t.Errorf("got %v, want %v", keys, want)
	}
	for key, it := range items {
		if it.index != -1 {
			t.Errorf("%d has left, but has the index %d", key, it.index)
		}
	}
}
