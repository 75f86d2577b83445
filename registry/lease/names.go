package lease

import (
	"slices"
	"strings"
	"sync/atomic"
)

// spellings maps a lower-case name to its spellings with capitals, which are sorted.
type spellings map[string][]string

func (s spellings) add(name string) {
	if lower := strings.ToLower(name); lower != name {
		i, _ := slices.BinarySearch(s[lower], name)
		s[lower] = slices.Insert(s[lower], i, name)
	}
}

func (s spellings) remove(name string) {
	lower := strings.ToLower(name)
	i, found := slices.BinarySearch(s[lower], name)
	if !found {
		return
	}

	s[lower] = slices.Delete(s[lower], i, i+1)
	if len(s[lower]) == 0 {
		delete(s, lower)
	}
}

// NamespaceIgnoringCase returns the namespace with leases that has this name in any case,
// or "". The exact spelling wins, then the first in byte order.
func (g *groups) NamespaceIgnoringCase(name string) string {
	lower := strings.ToLower(name)
	others := g.spellings[lower]
	switch {
	case g.namespaces[name] != nil:
		return name
	case len(others) > 0:
		return others[0]
	case g.namespaces[lower] != nil:
		return lower
	}
	return ""
}

// IrregularServices returns the version of those service names of a namespace that have a capital
// or a dot, for which DNS needs a directory. Names that only tickets use do not count. It is 0 if
// there are none. No other version recurs in a process, even if the same names return, so a caller
// may read the names later than their version.
func (g *groups) IrregularServices(ns string) uint64 {
	if n := g.namespaces[ns]; n != nil && n.irregular.count > 0 {
		return n.irregular.version
	}
	return 0
}

// irregularNames describes the names of IrregularServices.
type irregularNames struct {
	count   int
	version uint64
}

// irregularVersions is shared, because a snapshot replaces the replica.
var irregularVersions atomic.Uint64

// countService counts a service that is added (1) or removed (-1), if its name is irregular.
func (n *irregularNames) countService(name string, delta int) {
	if strings.ContainsFunc(name, func(c rune) bool { return c == '.' || 'A' <= c && c <= 'Z' }) {
		n.count += delta
		n.version = irregularVersions.Add(1)
	}
}
