// Package sorting sorts slices outside hot paths. Package slices compiles its whole algorithm for each
// type of element in each package, which takes 10 to 50 KB of code. These functions share one copy of
// the same algorithm, and run slower.
package sorting

import "sort"

// Func is like slices.SortFunc.
func Func[E any](s []E, compare func(a, b E) int) {
	sort.Slice(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// StableFunc is like slices.SortStableFunc.
func StableFunc[E any](s []E, compare func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}
