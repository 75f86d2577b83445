package registry

import (
	"slices"
	"strings"
)

// MaxMetaPairs is how many pairs the meta of a lease may have after a MetaMerge.
const MaxMetaPairs = 32

// MetaMerge changes some keys of a lease's meta, and keeps the others.
type MetaMerge struct {
	Set    []Pair // without repetition
	Remove []string
}

func (m *MetaMerge) names(key string) bool {
	return slices.Contains(m.Remove, key) || slices.ContainsFunc(m.Set, func(p Pair) bool { return p.Key == key })
}

func (m *MetaMerge) applyTo(meta []Pair) []Pair {
	merged := slices.DeleteFunc(slices.Clone(meta), func(old Pair) bool { return m.names(old.Key) })
	merged = append(merged, m.Set...)
	slices.SortStableFunc(merged, func(a, b Pair) int { return strings.Compare(a.Key, b.Key) })
	return merged
}
