// Package top finds one page of a sorted list without sorting the list.
package top

import (
	"math/rand/v2"
	"slices"
)

// List collects items, and returns one page of them. It takes time in proportion to
// the number of items, and memory for at most twice those up to the end of the page.
type List[T any] struct {
	compare       func(a, b *T) int
	offset, limit int
	items         []T
	trimmed       bool // items[offset+limit-1] was the last of the page when items were trimmed
}

// New returns an empty list. limit must be positive.
func New[T any](offset, limit int, compare func(a, b *T) int) *List[T] {
	return &List[T]{compare: compare, offset: offset, limit: limit}
}

// Reserve allocates what a list of n items needs, so that a deep page does not grow step by step.
func (t *List[T]) Reserve(n int) { t.items = slices.Grow(t.items, min(n, 2*(t.offset+t.limit))) }

// Add adds an item to the list.
func (t *List[T]) Add(item T) {
	end, n := t.offset+t.limit, len(t.items)
	t.items = append(t.items, item)
	switch {
	case t.trimmed && t.compare(&t.items[n], &t.items[end-1]) >= 0:
		t.items = t.items[:n]
	case n+1 == 2*end:
		t.place(t.items, end-1)
		t.items, t.trimmed = t.items[:end], true
	}
}

// Page returns the page, sorted. It ends the use of the list.
func (t *List[T]) Page() []T {
	if len(t.items) <= t.offset {
		return nil
	}
	t.place(t.items, t.offset)
	page := t.items[t.offset:]
	if len(page) > t.limit {
		t.place(page, t.limit)
		page = page[:t.limit]
	}
	slices.SortFunc(page, func(a, b T) int { return t.compare(&a, &b) })
	return page
}

// place moves the item that belongs at index k there, the smaller ones before it and the larger
// ones after it (quickselect).
func (t *List[T]) place(items []T, k int) {
	pivot := new(T)
	for low, high := 0, len(items)-1; low < high; {
		*pivot = t.pickPivot(items[low:high+1], k-low)
		i, j := low, high
		for i <= j {
			for t.compare(&items[i], pivot) < 0 {
				i++
			}
			for t.compare(&items[j], pivot) > 0 {
				j--
			}
			if i <= j {
				items[i], items[j] = items[j], items[i]
				i, j = i+1, j-1
			}
		}
		if k >= i {
			low = i
		} else if high = j; k > j {
			return
		}
	}
}

// pickPivot returns an item that belongs near index k. In a long list it looks at a sample, and aims
// a little towards the middle, so that k is likely to end up in the smaller part. It is random,
// because clients choose the ids.
func (t *List[T]) pickPivot(items []T, k int) T {
	const size = 512
	if len(items) < 16*size {
		return items[rand.IntN(len(items))]
	}
	sample := make([]T, size)
	for i := range sample {
		sample[i] = items[rand.IntN(len(items))]
	}
	at := k / (len(items)/size + 1)
	if at < size/2 {
		at += size / 32
	} else {
		at -= size / 32
	}
	t.place(sample, at)
	return sample[at]
}
