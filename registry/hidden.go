package registry

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// hiddenPrefix begins the namespace in which the Consul API keeps the records of the namespace
// that follows it. Clients cannot name it, because of the colon.
const hiddenPrefix = "consul:"

// AnchoredService is the service of a hidden parent (see parentNamespace) and its children. They do
// not count towards the quota of leases, or the records of dead machines would lock out living ones.
const AnchoredService = "anchored"

func isHidden(ns string) bool { return strings.HasPrefix(ns, hiddenPrefix) }

// parentNamespace returns the namespace in which a lease of ns has its parent. A record belongs
// to the lease of an agent, which clients see, or else to a hidden one that outlives it.
func (s *State) parentNamespace(ns string, p *lease.Parent) string {
	if isHidden(ns) && s.core.Rules >= core.AnchorRules {
		if slot, alive := s.leases.FindID(ns, p.ID); alive && s.leases.At(slot).Epoch == p.Epoch {
			return ns
		}
	}
	return strings.TrimPrefix(ns, hiddenPrefix)
}
