// Package minheap implements the interface of container/heap for elements that can compare themselves.
package minheap

// Element is what a Heap holds.
type Element[T any] interface {
	// Before reports whether the element leaves the heap before other.
	Before(other T) bool
	// SetIndex tells the element its position for heap.Fix and heap.Remove, or -1 once it has left.
	SetIndex(i int)
}

// Heap has its first element at index 0. Change it only with the functions of container/heap.
type Heap[T Element[T]] []T

// Len implements heap.Interface.
func (h Heap[T]) Len() int { return len(h) }

// Less implements heap.Interface.
func (h Heap[T]) Less(i, j int) bool { return h[i].Before(h[j]) }

// Swap implements heap.Interface.
func (h Heap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].SetIndex(i)
	h[j].SetIndex(j)
}

// Push implements heap.Interface.
func (h *Heap[T]) Push(x any) {
	x.(T).SetIndex(len(*h))
	*h = append(*h, x.(T))
}

// Pop implements heap.Interface.
func (h *Heap[T]) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	x.SetIndex(-1)
	clear((*h)[last:])
	*h = (*h)[:last]
	return x
}
