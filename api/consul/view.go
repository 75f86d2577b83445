package consul

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	serfHealth    = definition.SerfHealth
	sharedAddress = "127.0.0.1"
)

// instance is a service in the mirror. It never changes once it is there. One without a service is
// called a host, and has the checks of a node that belong to no service.
type instance struct {
	service  catalog.Service
	checks   []catalog.Check
	node     *node  // nil for the shared node
	host     string // replaces the address of the shared node
	native   bool   // it is a lease without a record
	held     bool   // its lease is held
	lapsed   bool   // its machine has died, and has not registered it again
	fallback bool   // see wire.IsFallback
	stamp    uint64 // its place in the journal
	listing  uint64 // hash of what /v1/catalog/services shows of it
	catalog.Indexes
}

func (in *instance) isHost() bool { return in.service.Service == "" }

// node is a node other than the shared one.
type node struct {
	shown   catalog.Node
	checks  []catalog.Check
	checked catalog.Indexes // of the checks
	byAgent bool
	dead    bool // the lease of its agent has ended
}

var serfCheck = catalog.Check{ID: serfHealth, Name: "Serf Health Status", Status: catalog.Passing, Output: "Agent alive and reachable"}

// describeNode returns the node of a name, or nil if there is none. That of an agent ends with the
// agent's lease, whose children may follow much later, unless it is kept.
func (m *mirror) describeNode(name string) *node {
	r := m.shownRecord(catalog.NodeKey(name))
	if r == nil || r.Node == nil {
		return nil
	}
	n := &node{shown: m.cfg.showNode(r.OnNode, r.Node, r.Indexes), checks: shownChecks(r.Checks), checked: r.Indexes, byAgent: r.ByAgent}
	if r.ByAgent {
		machine, serf := m.leases[catalog.MachineID(name)], serfCheck
		switch {
		case m.own.isNode(name):
		case machine == nil && r.KeepDead == 0:
			return nil
		case machine == nil:
			n.dead, serf.Status, serf.Output = true, catalog.Critical, "Agent not live or unreachable"
		case machine.State == lease.Held:
			serf.Status, serf.Output = catalog.Warning, heldPrefix+machine.HeldReason
		}
		n.checks = append([]catalog.Check{serf}, n.checks...)
	}
	return n
}

// shownChecks copies checks without what no answer shows, since that must not move an index.
func shownChecks(checks []catalog.Check) []catalog.Check {
	checks = slices.Clone(checks)
	for i := range checks {
		checks[i].TTL, checks[i].DeregisterAfter, checks[i].CriticalSince = 0, 0, 0
	}
	return checks
}

func (c *Config) showNode(name string, stored *catalog.Node, at catalog.Indexes) catalog.Node {
	n := *stored
	n.Node, n.Datacenter, n.Indexes = name, c.Datacenter, at
	n.TaggedAddresses, n.Meta = mapOrEmpty(n.TaggedAddresses), mapOrEmpty(n.Meta)
	if n.ID == "" { // Traefik tells instances apart by the ids of node and service
		n.ID = uuid.NewSHA1(uuid.NameSpaceDNS, []byte(n.Node)).String()
	}
	return n
}

// asHost returns the host of a node, which may be nil.
func (n *node) asHost() *instance {
	if n == nil {
		return nil
	}
	return &instance{node: n, checks: n.checks, Indexes: n.checked}
}

// describeCheck returns the host of a check of the shared node, whose record may be nil.
func describeCheck(r *storedRecord) *instance {
	if r == nil {
		return nil
	}
	return &instance{checks: r.Checks, Indexes: r.Indexes}
}

// describeInstance returns the instance of an id with the lease l, or nil if there is none.
func (m *mirror) describeInstance(id string, l *lease.Lease) *instance {
	r := m.shownRecord(catalog.ServicePrefix + id)
	hasForeignLease := l != nil && !catalog.IsMarked(l)
	if r != nil && r.IsWatched() && !hasForeignLease {
		return nil
	}
	if r == nil && catalog.IsMarked(l) && strings.HasPrefix(l.Spec.Parent.ID, catalog.MachineID("")) {
		return nil // its machine has ended, and the lease has not followed yet
	}
	if r == nil || r.IsDisplaced(l) && (l != nil || !m.outlivesLease(r)) {
		in := describeLease(l)
		if in != nil {
			in.CreateIndex = m.indexAt(l.Epoch)
		}
		return in
	}
	in := &instance{service: r.Service.WithDefaultPort(), checks: shownChecks(r.Checks), host: r.Host, Indexes: r.Indexes}
	if r.OnNode != "" {
		host := m.hosts[catalog.NodeKey(r.OnNode)]
		if host == nil {
			return nil
		}
		in.node = host.node
	}
	if !m.own.isNode(r.OnNode) {
		in.noteHold(l)
		if in.lapsed = r.ByAgent && (l == nil || in.node.dead); in.lapsed && !in.node.dead {
			in.checks = append(in.checks, catalog.Check{ID: "unregistered:" + r.Service.ID, Name: "Waiting for its agent to register it", Status: catalog.Critical})
		}
	}
	main := r.MainCheck()
	for i := range in.checks {
		c := &in.checks[i]
		switch {
		case c.ID != main.ID:
		case l == nil:
			c.Expire()
		case l.State == lease.Held && c.Status == catalog.Passing:
			c.Status, c.Output = catalog.Warning, heldPrefix+l.HeldReason
		}
	}
	if r.IsDrainedByOperator(l) {
		drain := catalog.Check{ID: drainPrefix + r.Service.ID, Name: "Drained by an operator", Status: catalog.Critical}
		in.checks = append(in.checks, drain)
		if !r.InMaintenance() { // Fabio uses an instance while any check passes, unless it has this one
			drain.ID = catalog.MaintenancePrefix + r.Service.ID
			in.checks = append(in.checks, drain)
		}
	}
	return in
}

// outlivesLease reports whether the service of an agent is listed without a lease.
func (m *mirror) outlivesLease(r *storedRecord) bool {
	node := m.records[catalog.NodeKey(r.OnNode)]
	return r.ByAgent && (m.own.isNode(r.OnNode) || node != nil && node.KeepDead > 0)
}

// noteHold takes the lease of the instance, which may be nil.
func (in *instance) noteHold(l *lease.Lease) {
	in.held = l != nil && l.State == lease.Held
	in.fallback = in.held && wire.IsFallback(l.HeldReason)
}

// describeLease returns a lease as an instance with one check, or nil if it offers no service.
func describeLease(l *lease.Lease) *instance {
	if l == nil || !definition.FitsPath(l.Spec.Service) || !params.Discoverable(l.Spec.Service) || l.Spec.Address == "" {
		return nil
	}
	host, port := wire.SplitAddress(l.Spec.Address, l.Spec.Port)
	s := catalog.Service{ID: l.ID, Service: l.Spec.Service, Tags: listOrEmpty(l.Spec.Tags), Address: host, Port: port, Weights: catalog.DefaultWeights}
	s.Meta = make(map[string]string, len(l.Spec.Meta))
	for _, p := range l.Spec.Meta {
		s.Meta[p.Key] = p.Value
	}
	c := catalog.Check{ID: "service:" + l.ID, Name: s.CheckName(), Status: catalog.Passing, Type: "ttl"}
	switch {
	case drains(l):
		c.Status, c.Output = catalog.Critical, "draining"
	case l.State == lease.Held:
		c.Status, c.Output = catalog.Warning, heldPrefix+l.HeldReason
	}
	in := &instance{service: s, checks: []catalog.Check{c}, native: true}
	in.noteHold(l)
	return in
}

// view is a copy of what the mirror has on one topic, from which an answer is made without
// any lock.
type view struct {
	cfg       *Config
	index     uint64
	shared    catalog.Node
	own       ownNode
	instances []*instance         // sorted by node and id
	hosts     []*instance         // sorted by node, and oldest first
	records   []*storedRecord     // sessions, oldest first
	names     map[string][]string // the tags of each service; only for topicNames
	matched   map[match]bool      // nil, or the rows that have passed the filter
}

func (m *mirror) newView(t topic) *view {
	v := &view{cfg: m.cfg, index: m.indexOf(t), shared: m.shared}
	v.own = ownNode{shown: &v.shared, isServer: true, maintenanceStatus: catalog.Critical}
	return v
}

func (m *mirror) viewTopic(r *request, q queryRoute) (v *view) {
	m.read(func() {
		if v = m.newView(q.topic); q.part != nil {
			q.part(m, r, v)
		} else {
			m.copyTopic(q.topic, v)
		}
	})
	v.sort()
	return v
}

func (m *mirror) copyTopic(t topic, v *view) {
	switch t {
	case topicNothing:
	case topicNames:
		v.names = make(map[string][]string, len(m.names))
		for name, counted := range m.names {
			v.names[name] = slices.Collect(maps.Keys(counted.tags))
		}
	case topicAll:
		v.instances = slices.Collect(maps.Values(m.instances))
		fallthrough
	case topicNodes:
		v.hosts = slices.Collect(maps.Values(m.hosts))
	case topicSessions:
		for _, r := range m.records {
			if r.Session != nil {
				v.records = append(v.records, r)
			}
		}
	default:
		v.instances = slices.Collect(maps.Values(m.services[t]))
	}
}

func (v *view) sort() {
	order := func(a, b *instance) int {
		if c := strings.Compare(v.nodeName(a), v.nodeName(b)); c != 0 {
			return c
		}
		return cmp.Or(strings.Compare(a.service.ID, b.service.ID), cmp.Compare(a.CreateIndex, b.CreateIndex))
	}
	slices.SortFunc(v.instances, order)
	slices.SortFunc(v.hosts, order)
	slices.SortFunc(v.records, func(a, b *storedRecord) int { // sessions from before a jump of the revisions can share a short index
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), strings.Compare(a.Session.ID, b.Session.ID))
	})
}

func (v *view) nodeName(in *instance) string {
	if in.node == nil {
		return v.shared.Node
	}
	return in.node.shown.Node
}

// nodes returns all nodes, sorted by name.
func (v *view) nodes() (nodes []catalog.Node) {
	for i, host := range v.hosts {
		if i == 0 || host.node != v.hosts[i-1].node { // the shared node has a host for each check
			nodes = append(nodes, tagAddress(v.nodeOf(host)))
		}
	}
	return nodes
}

// nodeOf returns the node of an instance. The shared node is no machine, so it appears with
// the address of the instance.
func (v *view) nodeOf(in *instance) catalog.Node {
	if in.node != nil {
		return in.node.shown
	}
	n := v.shared
	n.Address = cmp.Or(in.service.Address, in.host, n.Address)
	return n
}

// tagAddress gives a node without tagged addresses those of an agent. Java's consul-client cannot
// decode a response in which they are empty.
func tagAddress(n catalog.Node) catalog.Node {
	if len(n.TaggedAddresses) == 0 {
		n.TaggedAddresses = map[string]string{"lan": n.Address, "wan": n.Address}
	}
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
	return showChecks(in.checks, v.nodeName(in), &in.service, in.Indexes)
}

func showChecks(checks []catalog.Check, node string, of *catalog.Service, at catalog.Indexes) []healthCheck {
	shown := make([]healthCheck, len(checks))
	for i, c := range checks {
		shown[i] = healthCheck{
			Node: node, CheckID: c.ID, Name: c.Name, Status: c.Status, Notes: c.Notes, Output: c.Output, Type: c.Type,
			ServiceID: of.ID, ServiceName: of.Service, ServiceTags: listOrEmpty(of.Tags), Indexes: at,
			Interval: showDuration(c.Interval), Timeout: showDuration(c.Timeout),
		}
	}
	return shown
}

func showDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// sharedSerf is the host of the shared node until /v1/catalog/register describes that.
var sharedSerf = &instance{checks: []catalog.Check{serfCheck}, Indexes: catalog.Indexes{CreateIndex: 1, ModifyIndex: 1}}

// entryOf returns an instance with the checks that decide about its health. Checks of the
// shared node are not among them: one client could take every service out of traffic.
func (v *view) entryOf(in *instance) serviceEntry {
	host := sharedSerf
	if in.node != nil {
		host = in.node.asHost()
	}
	checks := v.checksOf(host)
	return serviceEntry{Node: tagAddress(v.nodeOf(in)), Service: v.serviceOf(in), Checks: append(checks, v.checksOf(in)...)}
}

func (v *view) catalogServiceOf(in *instance) catalogService {
	n, s := tagAddress(v.nodeOf(in)), &in.service
	return catalogService{
		ID: n.ID, Node: n.Node, Address: n.Address, Datacenter: n.Datacenter, TaggedAddresses: n.TaggedAddresses, NodeMeta: n.Meta,
		ServiceID: s.ID, ServiceName: s.Service, ServiceTags: s.Tags, ServiceAddress: s.Address, ServicePort: s.Port,
		ServiceTaggedAddresses: s.TaggedAddresses, ServiceWeights: s.Weights, ServiceMeta: s.Meta,
		ServicePorts: s.Ports, ServiceSocketPath: s.SocketPath,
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
