package slotset

import (
	"fmt"
	"slices"
)

// Heap is a binary heap of slots with the first one on top. Its order must be total, so
// that every replica takes the same slot from the top, whatever the layout of its heap.
type Heap struct {
	slots  []uint32
	before func(a, b uint32) bool
	place  func(slot uint32) *uint32
}

// NewHeap returns an empty heap. place returns where the position of a slot is kept.
func NewHeap(before func(a, b uint32) bool, place func(slot uint32) *uint32) Heap {
	return Heap{before: before, place: place}
}

// Len returns the number of slots.
func (h *Heap) Len() int { return len(h.slots) }

// Has reports whether a slot is in the heap.
func (h *Heap) Has(slot uint32) bool {
	i := int(*h.place(slot))
	return i < len(h.slots) && h.slots[i] == slot
}

// First returns the slot on top.
func (h *Heap) First() (slot uint32, some bool) {
	if len(h.slots) == 0 {
		return 0, false
	}
	return h.slots[0], true
}

// Below returns the slots that are directly below a slot of the heap. The caller must not change them.
func (h *Heap) Below(slot uint32) []uint32 {
	left := 2*int(*h.place(slot)) + 1
	return h.slots[min(left, len(h.slots)):min(left+2, len(h.slots))]
}

// Add adds a slot, which must not be in the heap.
func (h *Heap) Add(slot uint32) {
	h.slots = append(h.slots, slot)
	h.setPosition(len(h.slots)-1, slot)
	h.siftUp(len(h.slots) - 1)
}

// Remove removes a slot, which must be in the heap.
func (h *Heap) Remove(slot uint32) {
	hole, last := int(*h.place(slot)), len(h.slots)-1
	filler := h.slots[last]
	h.slots = h.slots[:last]
	if hole != last {
		h.setPosition(hole, filler)
		h.Fix(filler)
	}
}

// Replace puts a slot in the place of another one, whose rank and position it has taken over.
func (h *Heap) Replace(slot uint32) { h.slots[*h.place(slot)] = slot }

// Fix moves a slot to its new position after its rank has changed.
func (h *Heap) Fix(slot uint32) {
	h.siftDown(int(*h.place(slot)))
	h.siftUp(int(*h.place(slot)))
}

// Shrink frees the memory of a heap that is mostly empty.
func (h *Heap) Shrink() { h.slots = Fitted(h.slots) }

// Audit returns an error if a slot is out of order or does not know its position.
func (h *Heap) Audit() error {
	for i, slot := range h.slots {
		if int(*h.place(slot)) != i {
			return fmt.Errorf("slot %d is at %d, not at %d", slot, i, *h.place(slot))
		}
		if parent := h.slots[max(0, i-1)/2]; i > 0 && h.before(slot, parent) {
			return fmt.Errorf("slot %d comes before %d above it", slot, parent)
		}
	}
	return nil
}

func (h *Heap) setPosition(i int, slot uint32) {
	h.slots[i] = slot
	*h.place(slot) = uint32(i)
}

func (h *Heap) swap(i, j int) {
	x, y := h.slots[i], h.slots[j]
	h.setPosition(i, y)
	h.setPosition(j, x)
}

func (h *Heap) siftUp(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.before(h.slots[i], h.slots[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *Heap) siftDown(i int) {
	for {
		child := 2*i + 1
		if child >= len(h.slots) {
			return
		}
		if right := child + 1; right < len(h.slots) && h.before(h.slots[right], h.slots[child]) {
			child = right
		}
		if !h.before(h.slots[child], h.slots[i]) {
			return
		}
		h.swap(i, child)
		i = child
	}
}

// shrinkFrom is the least capacity of a list that Fitted copies.
const shrinkFrom = 64

// Fitted returns a list of slots, or a copy of it if the list has much more memory than it needs.
func Fitted(slots []uint32) []uint32 {
	switch {
	case len(slots) == 0:
		return nil
	case cap(slots) >= shrinkFrom && len(slots) < cap(slots)/4:
		return slices.Clone(slots)
	}
	return slots
}
