package consul

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
)

const (
	serfHealth    = "serfHealth" // the check that clients expect every agent's node to have
	sharedAddress = "127.0.0.1"
)

// instance is a service in the mirror. It never changes once it is there.
type instance struct {
	service catalog.Service
	checks  []catalog.Check
	node    *storedRecord // nil for the shared node
	host    string        // replaces the address of the shared node
	native  bool          // it is a lease without a record
	catalog.Indexes
}

// describeInstance returns the instance of an id with the lease l, or nil if there is none.
func (m *mirror) describeInstance(id string, l *registry.Lease) *instance {
	r := m.records[catalog.ServicePrefix+id]
	if r == nil || r.IsDisplaced(l) {
		return describeLease(l)
	}
	in := &instance{service: *r.Service, checks: slices.Clone(r.Checks), host: r.Host, Indexes: r.Indexes}
	if r.OnNode != "" {
		if in.node = m.records[catalog.NodeKey(r.OnNode)]; in.node == nil {
			return nil
		}
	}
	main := r.MainCheck()
	for i := range in.checks {
		c := &in.checks[i]
		c.CriticalSince = 0 // no answer shows it, so it must not move an index
		switch {
		case c.ID != main.ID:
		case l == nil:
			c.Expire()
		case l.State == registry.Held && c.Status == catalog.Passing:
			c.Status, c.Output = catalog.Warning, "held: "+l.HeldReason
		}
	}
	if drains(l) && !r.Drained {
		in.checks = append(in.checks, catalog.Check{ID: "draining:" + r.Service.ID, Name: "Drained by an operator", Status: catalog.Critical})
	}
	return in
}

// describeLease returns a lease as an instance with one check, or nil if it offers no service.
func describeLease(l *registry.Lease) *instance {
	if l == nil || !fitsPath(l.Spec.Service) || l.Spec.Address == "" {
		return nil
	}
	s := catalog.Service{ID: l.ID, Service: l.Spec.Service, Tags: listOrEmpty(l.Spec.Tags), Address: wire.BareHost(l.Spec.Address), Port: l.Spec.Port, Weights: catalog.DefaultWeights}
	s.Meta = make(map[string]string, len(l.Spec.Meta))
	for _, p := range l.Spec.Meta {
		s.Meta[p.Key] = p.Value
	}
	c := catalog.Check{ID: "service:" + l.ID, Name: s.CheckName(), Status: catalog.Passing, Type: "ttl"}
	switch {
	case drains(l):
		c.Status, c.Output = catalog.Critical, "draining"
	case l.State == registry.Held:
		c.Status, c.Output = catalog.Warning, "held: "+l.HeldReason
	}
	return &instance{service: s, checks: []catalog.Check{c}, native: true, Indexes: catalog.Indexes{CreateIndex: l.Epoch}}
}

// view is a copy of what the mirror has on one topic, from which an answer is made without
// any lock.
type view struct {
	cfg       *Config
	index     uint64
	shared    catalog.Node
	instances []*instance         // sorted by node and id
	records   []*storedRecord     // those that are no services, oldest first
	names     map[string][]string // the tags of each service; only for topicNames
}

// viewTopic returns a view. With ids it has only the instance of the first lease that has one.
func (m *mirror) viewTopic(t topic, ids []string) *view {
	v := &view{cfg: m.cfg}
	m.read(func() {
		v.index, v.shared = m.indexOf(t), v.showNode(cmp.Or(m.records[catalog.NodeKey("")], defaultSharedNode))
		if len(ids) == 0 {
			m.copyTopic(t, v)
		}
		for _, id := range ids {
			if in := m.instances[id]; in != nil {
				v.instances = []*instance{in}
				break
			}
		}
	})
	slices.SortFunc(v.instances, func(a, b *instance) int {
		return cmp.Or(strings.Compare(v.nodeName(a.node), v.nodeName(b.node)), strings.Compare(a.service.ID, b.service.ID))
	})
	slices.SortFunc(v.records, func(a, b *storedRecord) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	return v
}

func (m *mirror) copyTopic(t topic, v *view) {
	switch t {
	case topicNothing:
	case topicNames:
		v.names = make(map[string][]string, len(m.services))
		for name, g := range m.services {
			v.names[name] = slices.Collect(maps.Keys(g.tags))
		}
	case topicAll:
		v.instances = slices.Collect(maps.Values(m.instances))
		fallthrough
	case topicNodes, topicSessions:
		for _, r := range m.records {
			if r.Service == nil && (r.Session != nil) == (t == topicSessions) {
				v.records = append(v.records, r)
			}
		}
	default:
		if g := m.services[catalog.IDOfKey(string(t))]; g != nil {
			v.instances = slices.Collect(maps.Values(g.instances))
		}
	}
}

// defaultSharedNode describes the shared node until /v1/catalog/register does.
var defaultSharedNode = &storedRecord{Record: &catalog.Record{Node: &catalog.Node{Address: sharedAddress}}, Indexes: catalog.Indexes{1, 1}}

func (v *view) nodeName(r *storedRecord) string {
	if r == nil || r.OnNode == "" {
		return v.cfg.NodeName
	}
	return r.OnNode
}

func (v *view) showNode(r *storedRecord) catalog.Node {
	n := *r.Node
	n.Node, n.Datacenter, n.Indexes = v.nodeName(r), v.cfg.Datacenter, r.Indexes
	n.TaggedAddresses, n.Meta = mapOrEmpty(n.TaggedAddresses), mapOrEmpty(n.Meta)
	if n.ID == "" { // Traefik tells instances apart by the ids of node and service
		n.ID = uuid.NewSHA1(uuid.NameSpaceDNS, []byte(n.Node)).String()
	}
	return n
}

// nodes returns all nodes, sorted by name.
func (v *view) nodes() []catalog.Node {
	nodes := []catalog.Node{v.shared}
	for _, r := range v.records {
		if r.Node != nil && r.OnNode != "" {
			nodes = append(nodes, v.showNode(r))
		}
	}
	slices.SortFunc(nodes, func(a, b catalog.Node) int { return strings.Compare(a.Node, b.Node) })
	return nodes
}

// nodeOf returns the node of an instance. The shared node is no machine, so it appears with
// the address of the instance.
func (v *view) nodeOf(in *instance) catalog.Node {
	if in.node != nil {
		return v.showNode(in.node)
	}
	n := v.shared
	n.Address = cmp.Or(in.service.Address, in.host, n.Address)
	return n
}

func (v *view) serviceOf(in *instance) catalog.Service {
	s := in.service
	s.Datacenter, s.Indexes = v.cfg.Datacenter, in.Indexes
	return s
}

// checksOf returns the checks of an instance. Their ModifyIndex is that of the instance,
// because Traefik notices a new port only by a difference in /v1/health/state.
func (v *view) checksOf(in *instance) []healthCheck {
	return showChecks(in.checks, v.nodeName(in.node), &in.service, in.Indexes)
}

func (v *view) checksOfNode(r *storedRecord) []healthCheck {
	return showChecks(r.Checks, v.nodeName(r), &catalog.Service{}, r.Indexes)
}

func (v *view) serfCheck(modified uint64) []healthCheck {
	return showChecks([]catalog.Check{{ID: serfHealth, Name: "Serf Health Status", Status: catalog.Passing}}, v.shared.Node, &catalog.Service{}, catalog.Indexes{1, modified})
}

func showChecks(checks []catalog.Check, node string, of *catalog.Service, at catalog.Indexes) []healthCheck {
	shown := make([]healthCheck, len(checks))
	for i, c := range checks {
		shown[i] = healthCheck{
			Node: node, CheckID: c.ID, Name: c.Name, Status: c.Status, Notes: c.Notes, Output: c.Output, Type: c.Type,
			ServiceID: of.ID, ServiceName: of.Service, ServiceTags: listOrEmpty(of.Tags), Indexes: at,
		}
	}
	return shown
}

// registeredChecks returns all checks of the view but serfHealth.
func (v *view) registeredChecks() (checks []healthCheck) {
	for _, r := range v.records {
		checks = append(checks, v.checksOfNode(r)...)
	}
	for _, in := range v.instances {
		checks = append(checks, v.checksOf(in)...)
	}
	return checks
}

// entryOf returns an instance with the checks that decide about its health. Checks of the
// shared node are not among them: one client could take every service out of traffic.
func (v *view) entryOf(in *instance) serviceEntry {
	checks := v.serfCheck(1)
	if in.node != nil {
		checks = v.checksOfNode(in.node)
	}
	return serviceEntry{Node: v.nodeOf(in), Service: v.serviceOf(in), Checks: append(checks, v.checksOf(in)...)}
}

func (v *view) catalogServiceOf(in *instance) catalogService {
	n, s := v.nodeOf(in), &in.service
	return catalogService{
		ID: n.ID, Node: n.Node, Address: n.Address, Datacenter: n.Datacenter, TaggedAddresses: n.TaggedAddresses, NodeMeta: n.Meta,
		ServiceID: s.ID, ServiceName: s.Service, ServiceTags: s.Tags, ServiceAddress: s.Address, ServicePort: s.Port,
		ServiceTaggedAddresses: s.TaggedAddresses, ServiceWeights: s.Weights, ServiceMeta: s.Meta,
		ServiceEnableTagOverride: s.EnableTagOverride, ServiceLocality: s.Locality, Indexes: in.Indexes,
	}
}

func worstStatus(checks []healthCheck) string {
	worst := 0
	for _, c := range checks {
		worst = max(worst, slices.Index(catalog.Statuses, c.Status))
	}
	return catalog.Statuses[worst]
}
