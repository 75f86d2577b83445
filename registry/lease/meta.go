package lease

import (
	"slices"
	"strings"
)

// Pair is one entry of a lease's meta.
type Pair struct{ Key, Value string }

// MaxMetaPairs is how many pairs the meta of a lease may have after a MetaMerge.
const MaxMetaPairs = 32

// MetaValue returns the value of a key of the meta, or "".
func (s *Spec) MetaValue(key string) string {
	if i := slices.IndexFunc(s.Meta, func(p Pair) bool { return p.Key == key }); i >= 0 {
		return s.Meta[i].Value
	}
	return ""
}

// MetaMerge changes some keys of a lease's meta, and keeps the others.
type MetaMerge struct {
	Set    []Pair // without repetition
	Remove []string
}

// Names reports whether the merge sets or removes a key.
func (m *MetaMerge) Names(key string) bool {
	return slices.Contains(m.Remove, key) || slices.ContainsFunc(m.Set, func(p Pair) bool { return p.Key == key })
}

// ApplyTo returns a merged copy of a meta, sorted by key.
func (m *MetaMerge) ApplyTo(meta []Pair) []Pair {
	merged := slices.DeleteFunc(slices.Clone(meta), func(old Pair) bool { return m.Names(old.Key) })
	merged = append(merged, m.Set...)
	slices.SortStableFunc(merged, func(a, b Pair) int { return strings.Compare(a.Key, b.Key) })
	return merged
}

// Growth returns by how many bytes the merge would enlarge a meta.
func (m *MetaMerge) Growth(meta []Pair) int {
	growth := PairsSize(m.Set)
	for i, old := range meta {
		if m.Names(old.Key) {
			growth -= PairsSize(meta[i : i+1])
		}
	}
	return growth
}
