package dns

import (
	"net/netip"
	"slices"

	"github.com/rollcall/rollcall/api"
)

// source finds the instances or the node behind a name: in the replica of a node (catalog), or in
// the view of an agent (viewSource). If it finds nothing, it tells whether there are names below.
type source interface {
	status() api.Status
	servesNamespace(folded string) bool
	findEndpoints(name parsedName) (found *endpoints, isParent bool)
	findNode(folded string) (found *record, isParent bool)
	weightOf(in *instance) uint16
}

func newSource(cfg Config, self netip.Addr) source {
	if cfg.View != nil {
		return &viewSource{view: cfg.View, namespace: foldCase(cfg.ConsulNamespace), self: self.String()}
	}
	return newCatalog(cfg, self)
}

// selectEndpoints returns the endpoints of the first selector that has instances. It asks for the
// directory only if none has.
func selectEndpoints(name parsedName, find func(name string) *service, dir func() *directory) (found *endpoints, isParent bool) {
	isParent = name.parentOfSRV
	for _, sel := range name.selectors {
		if svc := find(sel.service); svc != nil {
			if found := svc.endpointsWithTag(sel.tag); found != nil {
				return found, false
			}
			isParent = isParent || svc.tagParents[sel.tag]
		}
	}
	return nil, isParent || slices.ContainsFunc(name.selectors, func(sel selector) bool { return sel.tag == "" && dir().parents[sel.service] })
}

// findConsul returns the endpoint of consul.service, or nil for any other name. Programs use that
// name to reach the Consul API, which other nodes may not serve, so it leads to this process.
func (s *Server) findConsul(name parsedName) *endpoints {
	if !slices.Contains(name.selectors, selector{service: "consul"}) || s.cfg.ConsulAPI == nil && s.cfg.Zone != consulZone {
		return nil
	}
	own := target{addr: s.self}
	if s.cfg.ConsulAPI != nil {
		bound, advertised := s.cfg.ConsulAPI()
		for _, host := range []string{bound.Addr().String(), advertised, s.self.String()} {
			if own = parseTarget(host, bound.Port()); own != (target{}) {
				break
			}
		}
	}
	return sortEndpoints([]*instance{{target: own, weight: 1, ready: true}})
}
