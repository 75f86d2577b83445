package lease

import (
	"slices"
	"strings"
)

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

func (m *MetaMerge) Names(key string) bool {
	return slices.Contains(m.Remove, key) || slices.ContainsFunc(m.Set, func(p Pair) bool { return p.Key == key })
}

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
		isOld := func(p Pair) bool { return p.Key == old.Key }
		if slices.ContainsFunc(m.Set, isOld) || slices.Contains(m.Remove, old.Key) {
			growth -= PairsSize(meta[i : i+1])
		}
	}
	return growth
}
