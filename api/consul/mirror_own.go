package consul

import (
	"context"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/internal/catalog"
)

// ownRecords are the published records of an agent's node. The mirror shows them in place of the
// cluster's copies, which may be late or gone. Only an operator's drain comes from the cluster,
// and its copy of a record that it refuses.
type ownRecords struct {
	node      string
	published func() catalog.Snapshot // nil on a server
	// copied says that the cluster has had the node. Until then an operator's drains are not known.
	copied bool
	catalog.Snapshot

	readRefused    func() (map[string]error, <-chan struct{}) // may be nil
	refused        map[string]error
	refusedChanged <-chan struct{}
}

func (o *ownRecords) isNode(name string) bool { return o.published != nil && name == o.node }

func (o *ownRecords) isHidden() bool { return o.published != nil && !o.copied }

func (o *ownRecords) isRefused(key string) bool { return o.refused[key] != nil }

// followOwn applies the changes of the agent's records until ctx ends.
func (m *mirror) followOwn(ctx context.Context) {
	for ctx.Err() == nil {
		changed, refused := m.syncOwn()
		select {
		case <-changed:
		case <-refused:
		case <-ctx.Done():
		}
	}
}

// syncOwn applies the agent's current records, and returns channels that are closed when they or
// the refusals change.
func (m *mirror) syncOwn() (changed, refused <-chan struct{}) {
	m.change(func() {
		m.applyOwn()
		changed, refused = m.own.Changed, m.own.refusedChanged
	})
	return changed, refused
}

func (m *mirror) applyOwn() {
	if m.own.published == nil {
		return
	}
	before := m.own
	if m.own.Snapshot = m.own.published(); m.own.readRefused != nil {
		m.own.refused, m.own.refusedChanged = m.own.readRefused()
	}
	if m.own.copied = m.own.copied || m.records[catalog.NodeKey(m.own.node)] != nil; !m.own.copied {
		m.own.Version, m.own.Records = 0, nil
	}
	if m.own.Version == before.Version && maps.EqualFunc(m.own.refused, before.refused, func(_, _ error) bool { return true }) {
		return
	}
	m.refreshNode(m.own.node)
	for key, r := range m.own.Records {
		if r.Service != nil && (r != before.Records[key] || m.own.isRefused(key) != before.isRefused(key)) {
			m.listOnNode(m.own.node, key)
			m.refreshService(key)
		}
	}
	for key := range before.Records {
		if m.own.Records[key] == nil {
			m.listOnNode(m.own.node, key)
			m.refreshService(key)
		}
	}
}

// shownRecord returns the record that responses show for a key, or nil.
func (m *mirror) shownRecord(key string) *storedRecord {
	stored, own := m.records[key], m.own.Records[key]
	switch {
	case stored != nil && !m.own.isNode(stored.OnNode):
		return stored
	case own == nil:
		return nil
	case m.own.isRefused(key) && (stored == nil || !own.IsCritical()): // a failure counts also without the cluster
		return stored
	}
	r := *own
	if stored == nil {
		shown := m.instances[catalog.IDOfKey(key)]
		r.Drained, r.OperatorDrain = true, shown != nil && shown.isDrained()
		return &storedRecord{Record: &r, Indexes: catalog.Indexes{CreateIndex: m.index, ModifyIndex: m.index}}
	}
	r.Drained, r.OperatorDrain = stored.Drained, stored.OperatorDrain
	if c := stored.FindCheck(catalog.NodeMaintenance); c != nil && own.FindCheck(c.ID) == nil && c.Notes == drainCheck(r.OnNode).Notes {
		r.Checks = append(slices.Clip(r.Checks), *c)
	}
	return &storedRecord{Record: &r, Indexes: stored.Indexes}
}

// listOnNode brings onNode up to date for the key of a service of a node other than the shared one.
func (m *mirror) listOnNode(node, key string) {
	if r := m.shownRecord(key); r == nil || r.OnNode != node {
		if delete(m.onNode[node], key); len(m.onNode[node]) == 0 {
			delete(m.onNode, node)
		}
		return
	}
	if m.onNode[node] == nil {
		m.onNode[node] = make(map[string]bool)
	}
	m.onNode[node][key] = true
}
