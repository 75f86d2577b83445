package consul

import (
	"iter"
	"maps"
	"slices"
	"strings"

	apibackend "github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

// View returns the agent's view of the catalog, for its DNS server.
func (a *Agent) View() apibackend.View { return dnsView{a.mirror, a.cluster, a.own.Name} }

// SetDNSAddr names the IP address and port of that server in /v1/agent/self. Call it before ServeHTTP.
func (a *Agent) SetDNSAddr(addr string) { a.cfg.dnsAddr = addr }

// dnsView is the mirror as an apibackend.View. Versions are the indexes of topics.
type dnsView struct {
	m       *mirror
	cluster cluster
	ownNode string
}

func (v dnsView) OwnNode() string { return v.ownNode }

// Status does not vouch for a mirror that still hides the agent's own records. DNS then serves the
// names that it finds, and responds to the others with SERVFAIL, because clients take NXDOMAIN as final.
func (v dnsView) Status() apibackend.Status {
	status := v.cluster.Status()
	v.m.read(func() { status.StalenessKnown = status.StalenessKnown && !v.m.own.isHidden() })
	return status
}

func (v dnsView) Service(name string) (instances iter.Seq[apibackend.Instance], version uint64) {
	t, exists := serviceTopic(name), false
	if v.m.read(func() { exists, version = len(v.m.services[t]) > 0, v.m.indexOf(t) }); !exists {
		return nil, version
	}
	return func(yield func(apibackend.Instance) bool) {
		var all []*instance
		v.m.read(func() { all = slices.Collect(maps.Values(v.m.services[t])) })
		for _, in := range all {
			if shown, listed := in.forDNS(); listed && !yield(shown) {
				return
			}
		}
	}, version
}

// forDNS describes an instance as a server's DNS does, which reads its lease.
func (in *instance) forDNS() (shown apibackend.Instance, listed bool) {
	host, checks := in.host, in.checks
	if in.node != nil {
		host, checks = in.node.shown.Address, slices.Concat(checks, in.node.checks)
	}
	shown = apibackend.Instance{Spec: in.service.LeaseSpec(host), Weight: in.service.Weights.Passing, Fallback: in.fallback}
	if in.native { // the marker must not displace it
		shown.Spec.Meta = []lease.Pair{{Key: "weight", Value: in.service.Meta["weight"]}}
	}
	for _, c := range checks {
		if c.Status == catalog.Critical {
			return shown, false
		}
		if c.Status == catalog.Warning && !strings.HasPrefix(c.Output, heldPrefix) { // a hold changes no weight
			shown.Weight = in.service.Weights.Warning
		}
	}
	return shown, !in.held || in.fallback
}

func (v dnsView) ServiceNames() (names iter.Seq[string], version uint64) {
	return v.names(topicNames, func() []string { return slices.Collect(maps.Keys(v.m.names)) })
}

func (v dnsView) NodeNames() (names iter.Seq[string], version uint64) {
	return v.names(topicNodes, func() []string {
		list := []string{v.m.sharedName}
		for _, host := range v.m.hosts {
			if host.node != nil {
				list = append(list, host.node.shown.Node)
			}
		}
		return list
	})
}

// names returns a sequence that calls list with the mirror locked.
func (v dnsView) names(t topic, list func() []string) (names iter.Seq[string], version uint64) {
	v.m.read(func() { version = v.m.indexOf(t) })
	return func(yield func(string) bool) {
		var all []string
		v.m.read(func() { all = list() })
		slices.Values(all)(yield)
	}, version
}

func (v dnsView) Node(name, self string) (address string, meta map[string]string, found bool) {
	v.m.read(func() {
		if strings.EqualFold(name, v.m.sharedName) {
			address, meta, found = v.m.shared.Address, v.m.shared.Meta, true
			if v.m.records[catalog.NodeKey("")] == nil {
				address = self
			}
		} else if host := v.m.hosts[catalog.NodeKey(name)]; host != nil && host.node != nil {
			address, meta, found = host.node.shown.Address, host.node.shown.Meta, true
		}
	})
	return address, meta, found
}
