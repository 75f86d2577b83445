package registry

import (
	"hash/maphash"
	"slices"
	"strings"
)

// spellings has the names with capitals, sorted, by their lower case.
type spellings map[string][]string

func (s spellings) add(name string) {
	if lower := strings.ToLower(name); lower != name {
		i, _ := slices.BinarySearch(s[lower], name)
		s[lower] = slices.Insert(s[lower], i, name)
	}
}

func (s spellings) remove(name string) {
	lower := strings.ToLower(name)
	if i, found := slices.BinarySearch(s[lower], name); found {
		if s[lower] = slices.Delete(s[lower], i, i+1); len(s[lower]) == 0 {
			delete(s, lower)
		}
	}
}

// NamespaceIgnoringCase returns the namespace with leases that has this name in any case,
// or "". The exact spelling wins, then the first in byte order.
func (s *State) NamespaceIgnoringCase(name string) string {
	lower := strings.ToLower(name)
	switch others := s.groups.spellings[lower]; {
	case s.groups.namespaces[name] != nil:
		return name
	case len(others) > 0:
		return others[0]
	case s.groups.namespaces[lower] != nil:
		return lower
	}
	return ""
}

// IrregularServices returns a hash of those service names of a namespace that have a capital or a
// dot, for which DNS needs a directory. It is 0 if there are none, and valid in this process only.
func (s *State) IrregularServices(ns string) uint64 {
	if n := s.groups.namespaces[ns]; n != nil {
		return n.irregular
	}
	return 0
}

func hashIrregular(service string) uint64 {
	if !strings.ContainsFunc(service, func(c rune) bool { return c == '.' || 'A' <= c && c <= 'Z' }) {
		return 0
	}
	return maphash.String(nameSeed, service)
}
