package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Audit checks that the counts of a table agree, and computes its share of core.State.Sum from all
// leases and holds. It is for tests.
func Audit(t *Table) (sum uint64, err error) {
	t.Each(func(_ uint32, l *Live) { sum += t.digest(l) + l.digestRenewals() })
	for _, h := range t.holds {
		sum += h.digest()
	}
	return sum, cmp.Or(t.auditPostings(), t.auditCounts(), t.auditSpellings())
}

func (t *Table) auditPostings() error {
	postings := 0
	start := func(posting, string) bool { return false }
	t.index.ascend(start, func(posting) bool {
		postings++
		return true
	})

	counted := 0
	for _, n := range t.index.counts {
		counted += int(n)
	}
	if postings != counted {
		return fmt.Errorf("%d postings, %d counted", postings, counted)
	}
	return nil
}

func (t *Table) auditCounts() error {
	var inGroups, heldInGroups, inNamespaces int
	for _, g := range t.list {
		inGroups += int(g.Leases)
		heldInGroups += int(g.Held)
	}
	for _, n := range t.namespaces {
		inNamespaces += int(n.Leases)
	}

	leasesAgree := inGroups == t.Len() && inGroups == inNamespaces
	heldAgree := heldInGroups == t.sumHeld() && heldInGroups == t.CountHeld()
	if !leasesAgree || !heldAgree {
		return fmt.Errorf("%d leases, %d in groups, %d in namespaces; %d held, %d in groups",
			t.Len(), inGroups, inNamespaces, t.CountHeld(), heldInGroups)
	}
	return nil
}

func (t *Table) auditSpellings() error {
	isUnused := func(ns string) bool { return !t.HasNamespace(ns) }
	for lower, names := range t.spellings {
		if len(names) == 0 || slices.ContainsFunc(names, isUnused) {
			return fmt.Errorf("the spellings %q of %q are kept without leases", names, lower)
		}
	}
	return nil
}

// AllHolds returns the holds, also those that rest, in no particular order. It is for tests.
func AllHolds(r *Reader) []*Hold { return slices.Collect(maps.Values(r.holds)) }
