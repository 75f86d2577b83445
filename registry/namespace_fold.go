package registry

import "strings"

// foldedNamespacesMax is how many namespaces NamespaceIgnoringCase compares.
const foldedNamespacesMax = 4096

// NamespaceIgnoringCase returns the namespace with leases that has this name in any case,
// or "". The exact spelling wins, then the first in byte order. Among more than 4,096
// namespaces it finds only the exact spelling, so that its work is bounded.
func (s *State) NamespaceIgnoringCase(name string) (found string) {
	if s.groups.namespaces[name] != nil {
		return name
	}
	if len(s.groups.namespaces) > foldedNamespacesMax {
		return ""
	}
	for ns := range s.groups.namespaces {
		if len(ns) == len(name) && strings.EqualFold(ns, name) && (found == "" || ns < found) {
			found = ns
		}
	}
	return found
}
