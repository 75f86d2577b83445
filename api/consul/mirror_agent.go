package consul

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

// applyCatalog feeds the mirror of an agent: with replace c is the whole catalog, and otherwise
// changes of it. Whatever it changes gets a greater index than any before, even if the agent has
// come to a node that lags behind.
func (m *mirror) applyCatalog(c wire.Catalog, replace bool) {
	m.change(func() {
		m.origin, m.revision = c.FirstRevision, c.Revision
		if replace {
			m.index = max(m.index, m.indexAt(c.Revision))
			if name := cmp.Or(c.SharedNode, m.sharedName); name != m.sharedName || !m.guard.explains(m.guard.ttl) {
				m.sharedName = name
				m.replaceAll(c.Entries)
				return
			}
			c.Entries = m.changesTo(c.Entries)
		}
		for i, e := range c.Entries { // something that has come and gone unseen is not worth keeping
			if m.records[e.Key] == nil && m.leases[e.ID] == nil && m.instances[e.ID] == nil {
				c.Entries[i].MissedTTLMS = 0
			}
		}
		for _, e := range c.Entries {
			if m.index = max(m.index, m.indexAt(e.Revision)); !m.guard.withhold(e) {
				m.putEntry(e)
			}
		}
		m.applyOwn()
	})
}

// change lets f change the mirror of an agent at the next index, which stays free if no topic moves.
func (m *mirror) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.index
	m.index++
	f()
	m.showOrphans()
	m.index = max(before, m.touched, m.indexAt(m.revision))
}

func (m *mirror) replaceAll(listing []wire.CatalogEntry) {
	m.reset()
	m.own.Snapshot, m.guard.withheld = catalog.Snapshot{}, nil
	for _, records := range []bool{true, false} { // as in reload
		for _, e := range listing {
			if (e.Key != "") == records {
				m.putEntry(e)
			}
		}
	}
	m.applyOwn()
}

func (m *mirror) putEntry(e wire.CatalogEntry) {
	if e.Key != "" {
		m.putRecord(e.Key, recordOfEntry(e))
	} else {
		m.putLease(e.ID, leaseOfEntry(e))
	}
}

// recordOfEntry returns the lease that has the record of an entry, or nil.
func recordOfEntry(e wire.CatalogEntry) *lease.Lease {
	if len(e.Record) == 0 {
		return nil
	}
	return &lease.Lease{Epoch: e.Epoch, Revision: e.Revision, Spec: lease.Spec{Address: string(e.Record)}}
}

// leaseOfEntry returns what the mirror needs of the lease of an entry, or nil.
func leaseOfEntry(e wire.CatalogEntry) *lease.Lease {
	shown := e.Lease
	if shown == nil {
		return nil
	}
	l := &lease.Lease{ID: e.ID, Epoch: e.Epoch, Revision: e.Revision, State: lease.Alive}
	l.Spec = lease.Spec{Service: shown.Service, Address: shown.Address, Port: shown.Port, Tags: shown.Tags, Parent: lease.Parent{ID: shown.Parent}}
	for key, value := range shown.Meta {
		l.Spec.Meta = append(l.Spec.Meta, lease.Pair{Key: key, Value: value})
	}
	if shown.Draining {
		l.State = lease.Draining
	}
	if shown.HeldReason != "" {
		l.State, l.Resumes, l.HeldReason = lease.Held, l.State, shown.HeldReason
	}
	return l
}
