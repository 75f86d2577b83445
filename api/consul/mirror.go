package consul

import (
	"context"
	"hash/maphash"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/backoff"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/notify"
	"github.com/rollcall/rollcall/registry"
)

const (
	pageSize    = 256                   // leases or events that are read under one lock of the replica
	followPause = 20 * time.Millisecond // lets changes gather before blocked queries are woken
)

// topic is a part of the catalog with an index of its own: the name of a service after
// servicePrefix, or one of the constants.
type topic string

const (
	topicAll      topic = "all"   // every instance, node and check
	topicNames    topic = "names" // which services and tags there are
	topicNodes    topic = "nodes"
	topicSessions topic = "sessions"
	topicNothing  topic = "nothing"
)

func serviceTopic(name string) topic { return topic(catalog.ServicePrefix + name) }

// storedRecord is a record in the mirror. It never changes.
type storedRecord struct {
	*catalog.Record
	catalog.Indexes
	size int
}

// group has the instances of one service.
type group struct {
	instances map[string]*instance // by the id of the lease
	tags      map[string]int       // how often each occurs
}

// mirror is the catalog as the events of the local replica describe it. Queries read it
// instead of the replica, whose lock heartbeats need.
//
// An index is a revision of the registry: not less than that of the last change of its topic,
// and not more than the mirror has applied. So on every node, a change that a client has not
// seen has a greater index than the one that the client was given.
type mirror struct {
	cfg    *Config
	seed   maphash.Seed
	marked chan struct{} // is ready when unsettled has grown

	mu       sync.Mutex // protects all below; taken before the lock of the replica
	version  registry.Version
	revision uint64 // up to which events are applied
	floor    uint64 // the least index: nothing is known about earlier changes
	vanished uint64 // when a service last lost its last instance; the index of unknown services
	changed  map[topic]uint64
	wakes    [1024]notify.Signal // by the hash of a topic; broadcast when it changes

	records   map[string]*storedRecord   // by key
	bytes     int                        // of all records
	leases    map[string]*registry.Lease // those with the marker, by id
	instances map[string]*instance       // by the id of the lease
	services  map[string]*group
	onNode    map[string]map[string]bool // keys of the services of each node but the shared one
	deadlines map[string]uint64          // deregisterAt by key, where it is not 0
	unsettled map[string]bool            // keys at which the upkeep has to look
}

func newMirror(cfg *Config) *mirror {
	return &mirror{cfg: cfg, seed: maphash.MakeSeed(), marked: make(chan struct{}, 1), unsettled: make(map[string]bool)}
}

// followRegistry applies events as they come, until ctx ends.
func (m *mirror) followRegistry(ctx context.Context) {
	for backoff.Sleep(ctx, followPause) {
		var next uint64
		m.read(func() { next = m.revision + 1 })
		waiting, cancel := context.WithTimeout(ctx, time.Second)
		_ = m.cfg.Node.AwaitRevision(waiting, next) // after an error the loop polls
		cancel()
	}
}

// read calls f with the mirror locked and as new as the replica. f never sees a part of a
// transaction.
func (m *mirror) read(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for more := true; more; {
		more = m.applyEvents()
	}
	f()
}

// applyEvents applies one page of events, and tells whether there may be more.
func (m *mirror) applyEvents() (more bool) {
	var (
		events   []registry.Event
		kept     bool
		revision uint64
	)
	m.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
		if r.Version().Reaches(m.version) { // else a snapshot or a backup has replaced the replica
			events, kept = r.EventsAfter(m.revision, pageSize)
		}
		m.version, revision = r.Version(), r.Revision()
	})
	if !kept {
		m.reload(revision)
		return true
	}
	for _, e := range events {
		m.revision = e.Revision
		switch {
		case e.NS == m.cfg.Namespace:
			m.putLease(e.ID, e.Lease)
		case e.NS != m.cfg.recordNS():
		case !strings.HasPrefix(e.ID, catalog.TimerPrefix):
			m.putRecord(e.ID, e.Lease)
		case e.Lease == nil:
			m.markLocked(e.Before.Spec.Address)
		}
	}
	if len(events) == pageSize {
		return true
	}
	m.revision = revision
	return false
}

// reload reads all leases. Later pages may be newer than revision; the events after it
// bring them all to the same state.
func (m *mirror) reload(revision uint64) {
	m.changed, m.records, m.leases = map[topic]uint64{}, map[string]*storedRecord{}, map[string]*registry.Lease{}
	m.instances, m.services = map[string]*instance{}, map[string]*group{}
	m.onNode, m.deadlines = map[string]map[string]bool{}, map[string]uint64{}
	m.revision, m.bytes, m.vanished = revision, 0, 0
	m.loadNamespace(m.cfg.recordNS(), m.putRecord)
	m.loadNamespace(m.cfg.Namespace, m.putLease)
	m.wakeAll()
}

func (m *mirror) loadNamespace(ns string, put func(id string, l *registry.Lease)) {
	for page := (registry.Page{More: true}); page.More; {
		m.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
			page, m.floor = r.List(registry.Query{NS: ns, After: page.Next, Limit: pageSize}), r.Revision()
		})
		for _, l := range page.Leases {
			if !strings.HasPrefix(l.ID, catalog.TimerPrefix) {
				put(l.ID, &l)
			}
		}
	}
}

// putLease applies the state of an id in the served namespace. l is nil if its lease has ended.
func (m *mirror) putLease(id string, l *registry.Lease) {
	if catalog.IsMarked(l) {
		m.leases[id] = l
	} else {
		delete(m.leases, id)
	}
	if m.records[catalog.ServicePrefix+id] != nil {
		m.markLocked(catalog.ServicePrefix + id)
	}
	m.putInstance(id, m.describeInstance(id, l))
}

// putRecord applies the state of a record. l is nil if it was removed.
func (m *mirror) putRecord(key string, l *registry.Lease) {
	m.forgetRecord(key)
	if r := catalog.DecodeRecord(l); r != nil {
		m.rememberRecord(key, &storedRecord{r, catalog.Indexes{l.Epoch, l.Revision}, len(l.Spec.Address)})
	}
	switch id := catalog.IDOfKey(key); strings.TrimSuffix(key, id) {
	case catalog.ServicePrefix:
		m.refreshService(key)
	case catalog.SessionPrefix:
		m.touch(topicSessions)
	case catalog.CheckPrefix:
		m.touch(topicAll)
	case catalog.NodePrefix:
		m.touch(topicAll, topicNodes)
		if id == "" { // nearly every answer shows the shared node
			m.floor = max(m.floor, m.revision)
			m.wakeAll()
		}
		for service := range m.onNode[id] {
			m.refreshService(service)
			m.markLocked(service)
		}
	}
}

func (m *mirror) rememberRecord(key string, r *storedRecord) {
	m.records[key] = r
	m.bytes += r.size
	if at := r.DeregisterAt(); at > 0 {
		m.deadlines[key] = at
	}
	if r.Service != nil && r.OnNode != "" {
		if m.onNode[r.OnNode] == nil {
			m.onNode[r.OnNode] = make(map[string]bool)
		}
		m.onNode[r.OnNode][key] = true
	}
	m.markLocked(key)
}

func (m *mirror) forgetRecord(key string) {
	r := m.records[key]
	if r == nil {
		return
	}
	m.bytes -= r.size
	delete(m.records, key)
	delete(m.deadlines, key)
	delete(m.unsettled, key)
	if delete(m.onNode[r.OnNode], key); len(m.onNode[r.OnNode]) == 0 {
		delete(m.onNode, r.OnNode)
	}
}

// refreshService describes the service of a record again, unless another holder has its id.
func (m *mirror) refreshService(key string) {
	id := catalog.IDOfKey(key)
	if old := m.instances[id]; old == nil || !old.native || m.leases[id] != nil {
		m.putInstance(id, m.describeInstance(id, m.leases[id]))
	}
}

// putInstance replaces the instance of an id, or with nil removes it. An equal instance moves
// no index.
func (m *mirror) putInstance(id string, in *instance) {
	old := m.instances[id]
	if old != nil && in != nil {
		in.Indexes = old.Indexes
	}
	if reflect.DeepEqual(old, in) {
		return
	}
	delete(m.instances, id)
	if in != nil { // before the old one goes, so that tags of both never vanish
		in.ModifyIndex = max(m.revision, in.CreateIndex)
		m.instances[id] = in
		m.countInstance(in, 1).instances[id] = in
	}
	if old == nil {
		return
	}
	g := m.countInstance(old, -1)
	if g.instances[id] == old {
		delete(g.instances, id)
	}
	if len(g.instances) == 0 {
		delete(m.services, old.service.Service)
		delete(m.changed, serviceTopic(old.service.Service))
		m.vanished = m.revision
		m.touch(topicNames)
	}
}

// countInstance counts the tags of an instance that comes (1) or goes (-1), and returns its group.
func (m *mirror) countInstance(in *instance, step int) *group {
	name := in.service.Service
	g := m.services[name]
	if g == nil {
		g = &group{instances: make(map[string]*instance), tags: make(map[string]int)}
		m.services[name] = g
		m.touch(topicNames)
	}
	before := len(g.tags)
	for _, tag := range in.service.Tags {
		if g.tags[tag] += step; g.tags[tag] == 0 {
			delete(g.tags, tag)
		}
	}
	if len(g.tags) != before {
		m.touch(topicNames)
	}
	m.touch(topicAll, serviceTopic(name))
	return g
}

// touch moves the indexes of topics to the current revision.
func (m *mirror) touch(topics ...topic) {
	for _, t := range topics {
		m.changed[t] = m.revision
		m.wakeOf(t).Broadcast()
	}
}

func (m *mirror) indexOf(t topic) uint64 {
	index, known := m.changed[t]
	if !known && strings.HasPrefix(string(t), catalog.ServicePrefix) {
		index = m.vanished
	}
	return max(1, m.floor, index)
}

func (m *mirror) wakeOf(t topic) *notify.Signal {
	return &m.wakes[maphash.Comparable(m.seed, t)%uint64(len(m.wakes))]
}

func (m *mirror) wakeAll() {
	for i := range m.wakes {
		m.wakes[i].Broadcast()
	}
}

// watchTopic returns the index of a topic, and a channel that is closed when it may have moved.
func (m *mirror) watchTopic(t topic) (index uint64, moved <-chan struct{}) {
	m.read(func() { index, moved = m.indexOf(t), m.wakeOf(t).Next() })
	return index, moved
}

func (m *mirror) isFull() (full bool) {
	m.read(func() { full = len(m.records) >= catalog.MaxRecords || m.bytes >= catalog.MaxTotalBytes })
	return full
}

// markLocked asks the upkeep to look at a record.
func (m *mirror) markLocked(key string) {
	m.unsettled[key] = true
	notify.Wake(m.marked)
}

func (m *mirror) markRecord(key string) { m.read(func() { m.markLocked(key) }) }

func (m *mirror) markAll() {
	m.read(func() {
		for key := range m.records {
			m.markLocked(key)
		}
	})
}

// markOverdue marks the services that have been critical for too long.
func (m *mirror) markOverdue() {
	var now uint64
	m.cfg.Node.View(func(r *registry.Replica, mono time.Duration) { now = r.ClusterNow(mono) })
	m.read(func() {
		for key, at := range m.deadlines {
			if at <= now {
				m.markLocked(key)
			}
		}
	})
}

func (m *mirror) takeMarked() (keys []string) {
	m.read(func() {
		keys = slices.Collect(maps.Keys(m.unsettled))
		m.unsettled = make(map[string]bool)
	})
	return keys
}

// servicesOnNode returns the keys of the services of a node other than the shared one.
func (m *mirror) servicesOnNode(name string) (keys []string) {
	m.read(func() { keys = slices.Collect(maps.Keys(m.onNode[name])) })
	return keys
}
