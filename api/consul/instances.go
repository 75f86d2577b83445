package consul

import (
	"cmp"
	"hash/maphash"
	"reflect"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

// tally counts the instances of one name.
type tally struct {
	instances int
	tags      map[string]int // how often each occurs
}

// refreshService describes the service of a record again, unless another holder has its id.
func (m *mirror) refreshService(key string) {
	id := catalog.IDOfKey(key)
	if old := m.instances[id]; old == nil || !old.native || m.leases[id] != nil {
		m.refreshInstance(id, m.leases[id])
	}
}

// refreshInstance describes the id with the lease l again. A lease with the marker that has no
// record, or drains although its record does not say so, has to wait: the rest of its transaction
// usually brings the record or changes the lease.
func (m *mirror) refreshInstance(id string, l *lease.Lease) {
	if r := m.records[catalog.ServicePrefix+id]; !catalog.IsMarked(l) || r != nil && !r.IsDrainedByOperator(l) {
		delete(m.orphans, id)
		m.putInstance(id, m.describeInstance(id, l))
		return
	}
	if m.orphans == nil {
		m.orphans = make(map[string]bool)
	}
	m.orphans[id] = true
}

// showOrphans lists the leases that have waited in vain, as native or drained instances.
func (m *mirror) showOrphans() {
	for id := range m.orphans {
		m.putInstance(id, m.describeInstance(id, m.leases[id]))
	}
	m.orphans = nil
}

// refreshNode describes a node other than the shared one again, and its services.
func (m *mirror) refreshNode(name string) {
	key, n := catalog.NodeKey(name), m.describeNode(name)
	var before *node
	if old := m.hosts[key]; old != nil {
		before = old.node
	}
	if n == nil && before == nil || n != nil && !n.inherit(before, m.index) {
		return
	}
	if n == nil || before == nil || n.shown.Indexes != before.shown.Indexes {
		m.touch(topicNodes, topicNames)
	}
	m.putHost(key, n.asHost())
	for service := range m.onNode[name] {
		m.refreshService(service)
	}
}

// inherit gives a node the indexes of the one before, which may be nil, and moves those of what
// differs to index. It tells whether anything does.
func (n *node) inherit(before *node, index uint64) (differs bool) {
	if before == nil {
		return true
	}
	n.shown.Indexes, n.checked = before.shown.Indexes, before.checked
	if !reflect.DeepEqual(n.shown, before.shown) || n.byAgent != before.byAgent {
		n.shown.ModifyIndex, differs = index, true
	}
	if !reflect.DeepEqual(n.checks, before.checks) {
		n.checked.ModifyIndex, differs = index, true
	}
	return differs
}

// defaultSharedNode describes the shared node until /v1/catalog/register does.
var defaultSharedNode = &storedRecord{Record: &catalog.Record{Node: &catalog.Node{Address: sharedAddress}}, Indexes: catalog.Indexes{CreateIndex: 1, ModifyIndex: 1}}

// refreshShared describes the shared node again, which nearly every answer shows.
func (m *mirror) refreshShared() {
	r := cmp.Or(m.records[catalog.NodeKey("")], defaultSharedNode)
	m.shared = m.cfg.showNode(m.sharedName, r.Node, r.Indexes)
	m.floor = max(m.floor, m.index)
	m.era++
	m.wakeAll()
	m.listShared()
}

// listShared makes the host of the shared node. Agents leave it out while it has nothing, because
// it is no machine.
func (m *mirror) listShared() {
	key := catalog.NodeKey("")
	var host *instance
	if r := m.records[key]; r != nil {
		host = &instance{checks: append([]catalog.Check{serfCheck}, r.Checks...), Indexes: catalog.Indexes{CreateIndex: 1, ModifyIndex: r.ModifyIndex}}
	} else if m.onShared > 0 || !m.onAgent() {
		host = new(*sharedSerf)
	}
	m.touch(topicAll, topicNodes)
	m.journal.replace(m.hosts, key, host)
}

// countShared notes that old is replaced by in. Either may be nil.
func (m *mirror) countShared(old, in *instance) {
	before := m.onShared
	if old != nil && old.node == nil {
		m.onShared--
	}
	if in != nil && in.node == nil {
		m.onShared++
	}
	if m.onAgent() && (before == 0) != (m.onShared == 0) {
		m.listShared()
	}
}

// putHost replaces the host of a key, or with nil removes it.
func (m *mirror) putHost(key string, host *instance) {
	old := m.hosts[key]
	if old == nil || host == nil || len(old.checks) != len(host.checks) {
		m.touch(topicNames) // as Consul does when the maintenance of a node ends
	}
	m.countShared(old, host)
	m.journal.replace(m.hosts, key, host)
	m.touch(topicAll)
}

// putInstance replaces the instance of an id, or with nil removes it. An equal instance moves
// no index.
func (m *mirror) putInstance(id string, in *instance) {
	old := m.instances[id]
	if old != nil && in != nil {
		in.Indexes, in.stamp, in.listing = old.Indexes, old.stamp, old.listing
	}
	if reflect.DeepEqual(old, in) {
		return
	}
	m.countShared(old, in)
	m.journal.replace(m.instances, id, in)
	m.indexParts(id, old, in)
	if old == nil || in == nil || !sameRegistration(old, in) {
		m.touch(topicNames)
	}
	if in != nil { // before the old one goes, so that tags of both never vanish
		in.ModifyIndex = max(m.index, in.CreateIndex)
		in.listing = maphash.String(m.seed, in.service.Service+"\n"+strings.Join(in.service.Tags, "\n"))
		t := m.countInstance(in, 1)
		if m.services[t] == nil {
			m.services[t] = make(map[string]*instance)
		}
		m.services[t][id] = in
	}
	if old == nil {
		return
	}
	t := m.countInstance(old, -1)
	if m.services[t][id] == old {
		delete(m.services[t], id)
	}
	if len(m.services[t]) == 0 {
		delete(m.services, t)
		delete(m.changed, t)
		m.vanished = m.index
	}
}

// sameRegistration tells whether two states of an instance differ only in their checks or in what
// refreshNode looks at. Other changes move the index of /v1/catalog/services, because Gloo and others
// read instances only then. A drain or a hold counts: it takes the place of a deregistration.
func sameRegistration(a, b *instance) bool {
	return (a.node == nil) == (b.node == nil) && a.host == b.host && reflect.DeepEqual(a.service, b.service) &&
		a.lapsed == b.lapsed && a.held == b.held && a.fallback == b.fallback && a.isDrained() == b.isDrained()
}

// drainPrefix and the ID of a service make the ID of the check that shows an operator's drain.
const drainPrefix = "draining:"

// isDrained tells whether an operator or the holder of a native lease has drained the instance.
func (in *instance) isDrained() bool {
	return slices.ContainsFunc(in.checks, func(c catalog.Check) bool {
		return c.Status == catalog.Critical && (in.native || strings.HasPrefix(c.ID, drainPrefix))
	})
}

// countInstance counts an instance that comes (1) or goes (-1), and returns the topic of its service.
func (m *mirror) countInstance(in *instance, step int) topic {
	name := in.service.Service
	counted := m.names[name]
	if counted == nil {
		counted = &tally{tags: make(map[string]int)}
		m.names[name] = counted
	}
	for _, tag := range in.service.Tags {
		if counted.tags[tag] += step; counted.tags[tag] == 0 {
			delete(counted.tags, tag)
		}
	}
	if counted.instances += step; counted.instances == 0 {
		delete(m.names, name)
	}
	t := serviceTopic(name)
	m.touch(topicAll, t)
	return t
}

// journal has the instances and hosts of the mirror in the order in which they came. Each gets a
// stamp that is greater than all before it in the era.
type journal struct {
	entries journalEntries
	gone    int // entries without an instance
	last    uint64
}

type journalEntries []journalEntry

type journalEntry struct {
	stamp uint64
	in    *instance
}

// replace puts an instance into a map, or with nil deletes the key, and notes that.
func (j *journal) replace(byKey map[string]*instance, key string, in *instance) {
	if old := byKey[key]; old != nil {
		delete(byKey, key)
		j.entries.from(old.stamp)[0].in = nil
		j.gone++
	}
	if j.gone > len(j.entries)/2 {
		j.entries, j.gone = slices.DeleteFunc(j.entries, func(e journalEntry) bool { return e.in == nil }), 0
	}
	if in != nil {
		j.last++
		in.stamp, byKey[key] = j.last, in
		j.entries = append(j.entries, journalEntry{j.last, in})
	}
}

// from returns the entries that have at least a stamp.
func (list journalEntries) from(stamp uint64) journalEntries {
	if len(list) > 1 && list[1].stamp == stamp { // as for a filter that matches nearly everything
		return list[1:]
	}
	i, _ := slices.BinarySearchFunc(list, stamp, func(e journalEntry, stamp uint64) int { return cmp.Compare(e.stamp, stamp) })
	return list[i:]
}
