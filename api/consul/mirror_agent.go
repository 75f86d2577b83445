package consul

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// applyCatalog feeds the mirror of an agent: with replace c is the whole catalog, and otherwise
// changes of it. Whatever it changes gets a greater index than any before, even if the agent has
// come to a node that lags behind.
func (m *mirror) applyCatalog(c wire.Catalog, replace bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.origin = c.FirstRevision
	least := m.index + 1
	if replace {
		m.index, m.sharedName = max(least, m.indexAt(c.Revision)), cmp.Or(c.SharedNode, m.sharedName)
		m.reset()
	}
	for _, e := range c.Entries {
		if !replace {
			m.index = max(least, m.index, m.indexAt(e.Revision))
		}
		if e.Key != "" {
			m.putRecord(e.Key, recordOfEntry(e))
		} else if !replace {
			m.putLease(e.ID, leaseOfEntry(e))
		}
	}
	for _, e := range c.Entries { // after all records, as in reload
		if replace && e.Key == "" {
			m.putLease(e.ID, leaseOfEntry(e))
		}
	}
	m.showOrphans()
	m.index = max(m.index, m.indexAt(c.Revision))
}

// recordOfEntry returns the lease that has the record of an entry, or nil.
func recordOfEntry(e wire.CatalogEntry) *registry.Lease {
	if len(e.Record) == 0 {
		return nil
	}
	return &registry.Lease{Epoch: e.Epoch, Revision: e.Revision, Spec: registry.Spec{Address: string(e.Record)}}
}

// leaseOfEntry returns what the mirror needs of the lease of an entry, or nil.
func leaseOfEntry(e wire.CatalogEntry) *registry.Lease {
	shown := e.Lease
	if shown == nil {
		return nil
	}
	l := &registry.Lease{ID: e.ID, Epoch: e.Epoch, Revision: e.Revision, State: registry.Alive}
	l.Spec = registry.Spec{Service: shown.Service, Address: shown.Address, Port: shown.Port, Tags: shown.Tags, Parent: registry.Parent{ID: shown.Parent}}
	for key, value := range shown.Meta {
		l.Spec.Meta = append(l.Spec.Meta, registry.Pair{Key: key, Value: value})
	}
	if shown.Draining {
		l.State = registry.Draining
	}
	if shown.HeldReason != "" {
		l.State, l.Resumes, l.HeldReason = registry.Held, l.State, shown.HeldReason
	}
	return l
}
