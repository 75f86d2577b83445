// Package ordered offers B-trees behind an interface, to keep builds short.
//
// The compiler instantiates a generic type, with all its methods, in every package that can reach
// it through the fields of an imported type. A field of the type *btree.BTreeG in registry.State
// would be compiled in forty packages. An interface has no method bodies to compile.
package ordered

import "github.com/google/btree"

// Set is a sorted set with the methods of [btree.BTreeG]. A function that is passed to it escapes
// to the heap, with the variables that it captures.
type Set[T any] interface {
	Len() int
	Has(key T) bool
	Get(key T) (T, bool)
	Min() (T, bool)
	Max() (T, bool)
	// Ceiling returns the least item that is not less than key. It does not allocate.
	Ceiling(key T) (T, bool)

	ReplaceOrInsert(item T) (T, bool)
	Delete(key T) (T, bool)
	DeleteMin() (T, bool)

	Ascend(yield btree.ItemIteratorG[T])
	AscendGreaterOrEqual(from T, yield btree.ItemIteratorG[T])
	AscendRange(from, before T, yield btree.ItemIteratorG[T])
}

// New returns an empty set whose nodes have at most 2*degree children.
func New[T any](degree int, less func(a, b T) bool) Set[T] {
	return tree[T]{btree.NewG(degree, less)}
}

type tree[T any] struct{ *btree.BTreeG[T] }

func (t tree[T]) Ceiling(key T) (found T, ok bool) {
	t.AscendGreaterOrEqual(key, func(item T) bool {
		found, ok = item, true
		return false
	})
	return found, ok
}
