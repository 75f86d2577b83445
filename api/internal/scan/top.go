package scan

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

// Top finds one page of a sorted list without sorting the list. It takes time in proportion to
// the number of items, and memory for at most twice those up to the end of the page.
type Top[T any] struct {
	compare       func(a, b *T) int
	offset, limit int
	items         []T
	trimmed       bool // items[offset+limit-1] was the last of the page when items were trimmed
}

// NewTop returns an empty list. limit must be positive.
func NewTop[T any](offset, limit int, compare func(a, b *T) int) *Top[T] {
	return &Top[T]{compare: compare, offset: offset, limit: limit}
}

// Reserve allocates what a list of n items needs, so that a deep page does not grow step by step.
func (t *Top[T]) Reserve(n int) { t.items = slices.Grow(t.items, min(n, 2*(t.offset+t.limit))) }

// Add adds an item to the list.
func (t *Top[T]) Add(item T) {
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
func (t *Top[T]) Page() []T {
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
func (t *Top[T]) place(items []T, k int) {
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
func (t *Top[T]) pickPivot(items []T, k int) T {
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

// CompareNatural orders names as people do: web-2 before web-10. Of two runs of digits at the same
// place the shorter comes first, so only equal names compare as equal.
func CompareNatural(a, b string) int {
	i := 0
	for i+8 <= len(a) && i+8 <= len(b) && a[i:i+8] == b[i:i+8] { // names of pods share long prefixes
		i += 8
	}
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	da, db := countDigits(a[i:]), countDigits(b[i:])
	if da != db && (da > 0 && db > 0 || i > 0 && isDigit(a[i-1])) {
		return cmp.Compare(da, db)
	}
	if i == len(a) || i == len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return cmp.Compare(a[i], b[i])
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func countDigits(s string) (n int) {
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n
}
