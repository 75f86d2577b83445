package consul

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	pageSize    = 256                   // leases or events that are read under one lock of the replica
	followPause = 20 * time.Millisecond // lets changes gather before blocked queries are woken
)

// topic is a part of the catalog with an index of its own: the name of a service in lower case
// after catalog.ServicePrefix, or one of the constants.
type topic string

const (
	topicAll      topic = "all"   // every instance, node and check
	topicNames    topic = "names" // every instance and node, without the status of checks
	topicNodes    topic = "nodes"
	topicSessions topic = "sessions"
	topicNothing  topic = "nothing"
)

func serviceTopic(name string) topic { return topic(catalog.ServicePrefix + strings.ToLower(name)) }

// storedRecord is a record in the mirror. It never changes.
type storedRecord struct {
	*catalog.Record
	catalog.Indexes
	size int
}

// mirror is the catalog as the events of the local replica describe it, or on an agent those that
// the cluster sends. Queries read it instead of the replica, whose lock heartbeats need.
//
// An index stands for a revision of the registry: not less than that of the last change of its
// topic, and not more than the mirror has applied. So on every node, a change that a client has
// not seen has a greater index than the one that the client was given. On an agent, a change
// without a revision takes the next index, which may be ahead until the cluster has caught up.
type mirror struct {
	cfg    *Config
	seed   maphash.Seed
	marked chan struct{} // is ready when unsettled has grown

	mu       sync.Mutex // protects all below; taken before the lock of the replica
	version  registry.Version
	revision uint64 // up to which events are applied
	origin   uint64 // of short indexes; with 0 an index is the revision
	index    uint64 // of the change that is being applied, or else of revision
	floor    uint64 // the least index: nothing is known about earlier changes
	era      uint64 // grows when nothing that was derived from the mirror may be used any more
	vanished uint64 // when a service last lost its last instance; the index of unknown services
	touched  uint64 // the greatest index of a topic
	changed  map[topic]uint64
	wakes    [1024]notify.Signal // by the hash of a topic; broadcast when it changes

	records   map[string]*storedRecord   // by key
	bytes     int                        // of all records
	leases    map[string]*lease.Lease    // those with the marker and those of agents, by id
	onNode    map[string]map[string]bool // keys of the services of each node but the shared one
	deadlines map[string]uint64          // deregisterAt by key, where it is not 0
	unsettled map[string]bool            // keys at which the upkeep has to look
	orphans   map[string]bool            // ids that wait for showOrphans

	own   ownRecords // on an agent
	guard cutGuard   // likewise

	sharedName string
	shared     catalog.Node
	onShared   int                                 // instances and checks of the shared node
	instances  map[string]*instance                // by the id of the lease
	unhealthy  map[string]*instance                // those with a check that is not passing
	hosts      map[string]*instance                // nodes and checks without a service, by key
	services   map[topic]map[string]*instance      // by the id of the lease
	tagged     map[serviceTag]map[string]*instance // likewise
	names      map[string]*tally                   // by the name of a service as it was registered
	journal    journal                             // has instances and hosts
}

func newMirror(cfg *Config) *mirror {
	m := &mirror{cfg: cfg, seed: maphash.MakeSeed(), marked: make(chan struct{}, 1), unsettled: make(map[string]bool), sharedName: cfg.NodeName}
	m.reset()
	return m
}

// onAgent tells whether applyCatalog feeds the mirror.
func (m *mirror) onAgent() bool { return m.cfg.Node == nil }

// indexAt returns the index of a revision.
func (m *mirror) indexAt(revision uint64) uint64 { return registry.ShortIndex(revision, m.origin) }

func indexesOf(l *lease.Lease, origin uint64) catalog.Indexes {
	return catalog.Indexes{CreateIndex: registry.ShortIndex(l.Epoch, origin), ModifyIndex: registry.ShortIndex(l.Revision, origin)}
}

func (m *mirror) advanceTo(revision uint64) { m.revision, m.index = revision, m.indexAt(revision) }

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
	for more := !m.onAgent(); more; {
		more = m.applyEvents()
	}
	m.showOrphans()
	f()
}

// applyEvents applies one page of events, and tells whether there may be more.
func (m *mirror) applyEvents() (more bool) {
	var (
		events   []history.Event
		kept     bool
		revision uint64
	)
	m.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
		origin := m.origin
		if m.cfg.ShortIndexes {
			origin = r.IndexOrigin()
		}
		if r.Version().Reaches(m.version) && origin == m.origin { // else a snapshot or a backup has replaced the replica
			events, kept = r.History().EventsAfter(m.revision, pageSize)
		}
		m.version, m.origin, revision = r.Version(), origin, r.Revision()
	})
	if !kept {
		m.reload(revision)
		return true
	}
	for _, e := range events {
		m.advanceTo(e.Revision)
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
	m.advanceTo(revision)
	return false
}

// reload reads all leases. Later pages may be newer than revision; the events after it
// bring them all to the same state.
func (m *mirror) reload(revision uint64) {
	m.advanceTo(revision)
	m.reset()
	m.loadNamespace(m.cfg.recordNS(), m.putRecord)
	m.loadNamespace(m.cfg.Namespace, m.putLease)
}

// reset empties the mirror, and wakes all queries.
func (m *mirror) reset() {
	m.changed, m.records, m.leases = map[topic]uint64{}, map[string]*storedRecord{}, map[string]*lease.Lease{}
	m.onNode, m.deadlines = map[string]map[string]bool{}, map[string]uint64{}
	m.instances, m.unhealthy, m.hosts, m.orphans = map[string]*instance{}, map[string]*instance{}, map[string]*instance{}, nil
	m.services, m.names, m.journal = map[topic]map[string]*instance{}, map[string]*tally{}, journal{}
	m.tagged = map[serviceTag]map[string]*instance{}
	m.bytes, m.vanished, m.onShared, m.floor = 0, 0, 0, 0
	m.putRecord(catalog.NodeKey(""), nil)
}

func (m *mirror) loadNamespace(ns string, put func(id string, l *lease.Lease)) {
	for page := (query.Page{More: true}); page.More; {
		m.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
			page, m.floor = r.Query().List(query.Query{NS: ns, After: page.Next, Limit: pageSize}), m.indexAt(r.Revision())
		})
		for _, l := range page.Leases {
			if !strings.HasPrefix(l.ID, catalog.TimerPrefix) {
				put(l.ID, &l)
			}
		}
	}
}

// putLease applies the state of an id in the served namespace. l is nil if its lease has ended.
func (m *mirror) putLease(id string, l *lease.Lease) {
	if l != nil && l.ByTicket() || m.cfg.NoPort && !catalog.IsMarked(l) {
		l = nil
	}
	name, ofAgent := strings.CutPrefix(id, catalog.MachineID(""))
	if catalog.IsMarked(l) || ofAgent && l != nil && l.Spec.Service == catalog.AgentService {
		m.leases[id] = l
	} else {
		delete(m.leases, id)
	}
	if ofAgent && name != "" {
		m.refreshNode(name)
	}
	if m.records[catalog.ServicePrefix+id] != nil {
		m.markLocked(catalog.ServicePrefix + id)
	}
	m.refreshInstance(id, l)
}

// putRecord applies the state of a record. l is nil if it was removed.
func (m *mirror) putRecord(key string, l *lease.Lease) {
	m.forgetRecord(key)
	if r := catalog.DecodeRecord(l); r != nil {
		m.rememberRecord(key, &storedRecord{r, indexesOf(l, m.origin), len(l.Spec.Address)})
	}
	switch id := catalog.IDOfKey(key); strings.TrimSuffix(key, id) {
	case catalog.ServicePrefix:
		m.refreshService(key)
	case catalog.SessionPrefix:
		m.touch(topicSessions)
	case catalog.CheckPrefix:
		m.putHost(key, describeCheck(m.records[key]))
	case catalog.NodePrefix:
		if id == "" {
			m.refreshShared()
		} else {
			m.refreshNode(id)
		}
		for service := range m.onNode[id] {
			m.markLocked(service)
		}
	}
}

func (m *mirror) rememberRecord(key string, r *storedRecord) {
	m.records[key] = r
	m.bytes += r.size
	if at := r.DeregisterAt(); at > 0 && !r.ByAgent {
		m.deadlines[key] = at
	}
	if r.Service != nil && r.OnNode != "" {
		m.listOnNode(r.OnNode, key)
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
	if r.Service != nil && r.OnNode != "" {
		m.listOnNode(r.OnNode, key)
	}
}

// touch moves the indexes of topics to the current one.
func (m *mirror) touch(topics ...topic) {
	for _, t := range topics {
		m.changed[t], m.touched = m.index, m.index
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

// position is the state of a topic at one moment.
type position struct {
	era, index uint64
	newest     uint64          // the index of the whole mirror
	moved      <-chan struct{} // is closed when the index may have moved
}

func (m *mirror) watchTopic(t topic) (at position) {
	m.read(func() { at = position{m.era, m.indexOf(t), m.index, m.wakeOf(t).Next()} })
	return at
}

func (m *mirror) isFull() (full bool) {
	m.read(func() { full = len(m.records) >= catalog.MaxRecords || m.bytes >= catalog.MaxTotalBytes })
	return full
}

// markLocked asks the upkeep to look at a record, unless an agent keeps it.
func (m *mirror) markLocked(key string) {
	if r := m.records[key]; r != nil && !r.ByAgent && !m.onAgent() {
		m.unsettled[key] = true
		notify.Wake(m.marked)
	}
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
