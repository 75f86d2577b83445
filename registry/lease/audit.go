package lease

import (
	"fmt"
	"maps"
	"slices"
)

// Audit checks that the counts of a table agree, and computes its share of core.State.Sum from all
// leases and holds. It is for tests.
func Audit(t *Table) (sum uint64, err error) {
	t.Each(func(_ uint32, l *Live) { sum += t.digest(l) + l.digestBeats() })
	for _, h := range t.holds {
		sum += h.digest()
	}

	postings, counted := 0, 0
	t.index.ascend(func(posting, string) bool { return false }, func(posting) bool { postings++; return true })
	for _, n := range t.index.counts {
		counted += int(n)
	}
	if postings != counted {
		return sum, fmt.Errorf("%d postings, %d counted", postings, counted)
	}
	in, held, inNS := 0, 0, 0
	for _, g := range t.list {
		in += int(g.Leases)
		held += int(g.Held)
	}
	for _, n := range t.namespaces {
		inNS += int(n.Leases)
	}
	if in != t.Len() || inNS != in || held != t.sumHeld() || held != t.CountHeld() {
		return sum, fmt.Errorf("%d leases, %d in groups, %d in namespaces; %d held, %d in groups", t.Len(), in, inNS, t.CountHeld(), held)
	}
	for lower, names := range t.spellings {
		if len(names) == 0 || slices.ContainsFunc(names, func(ns string) bool { return !t.HasNamespace(ns) }) {
			return sum, fmt.Errorf("the spellings %q of %q are kept without leases", names, lower)
		}
	}
	return sum, nil
}

// AllHolds returns the holds, also those that rest, in no particular order. It is for tests.
func AllHolds(t *Table) []*Hold { return slices.Collect(maps.Values(t.holds)) }
