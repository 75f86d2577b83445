package consul

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/internal/catalog"
)

// This file has the values of query.part, with which a response about a few instances does not
// copy and sort all. The caller holds the lock of the mirror.

// copyInstance copies the instance that the path names. A native lease is listed under its own id.
func (m *mirror) copyInstance(r *request, v *view) {
	for _, id := range []string{catalog.LeaseID(r.name), r.name} {
		if in := m.instances[id]; in != nil {
			v.instances = []*instance{in}
			return
		}
	}
}

// copyInstances copies all instances.
func (m *mirror) copyInstances(_ *request, v *view) {
	v.instances = slices.Collect(maps.Values(m.instances))
}

// copyService copies the instances of a service, except for those that lack the first ?tag.
func (m *mirror) copyService(r *request, v *view) {
	t := serviceTopic(r.name)
	found := m.services[t]
	if tag := r.params.Get("tag"); tag != "" {
		found = m.tagged[taggedWith(t, tag)]
	}
	v.instances = slices.Collect(maps.Values(found))
}

// serviceTag is a key of mirror.tagged.
type serviceTag struct {
	service topic
	tag     string
}

// taggedWith returns the same key for all tags that strings.EqualFold takes for equal.
func taggedWith(service topic, tag string) serviceTag {
	if strings.ContainsFunc(tag, func(c rune) bool { return c > unicode.MaxASCII }) {
		tag = strings.ToUpper(tag)
	}
	return serviceTag{service, strings.ToLower(tag)}
}

// indexParts notes that the instance old of an id is replaced by in. Either may be nil.
func (m *mirror) indexParts(id string, old, in *instance) {
	if old != nil {
		delete(m.unhealthy, id)
		for _, tag := range old.service.Tags {
			key := taggedWith(serviceTopic(old.service.Service), tag)
			if delete(m.tagged[key], id); len(m.tagged[key]) == 0 {
				delete(m.tagged, key)
			}
		}
	}
	if in == nil {
		return
	}
	if in.isUnhealthy() {
		m.unhealthy[id] = in
	}
	for _, tag := range in.service.Tags {
		key := taggedWith(serviceTopic(in.service.Service), tag)
		if m.tagged[key] == nil {
			m.tagged[key] = make(map[string]*instance)
		}
		m.tagged[key][id] = in
	}
}

// copyNode copies the nodes that the path names by name or id, in any case, with their instances.
func (m *mirror) copyNode(r *request, v *view) {
	named := func(in *instance) bool {
		n := &v.shared
		if in.node != nil {
			n = &in.node.shown
		}
		return strings.EqualFold(n.Node, r.name) || strings.EqualFold(n.ID, r.name)
	}
	v.hosts = collectWanted(m.hosts, named)
	if named(sharedSerf) {
		v.instances = collectWanted(m.instances, func(in *instance) bool { return in.node == nil })
	}
	for _, host := range v.hosts {
		if host.node == nil {
			continue
		}
		for key := range m.onNode[host.node.shown.Node] {
			if in := m.instances[catalog.IDOfKey(key)]; in != nil && in.node != nil {
				v.instances = append(v.instances, in)
			}
		}
	}
}

// copyState copies the instances and hosts that may have a check in the state that the path names.
func (m *mirror) copyState(r *request, v *view) {
	if r.name == "any" || r.name == catalog.Passing {
		m.copyTopic(topicAll, v)
		return
	}
	v.instances, v.hosts = slices.Collect(maps.Values(m.unhealthy)), collectWanted(m.hosts, (*instance).isUnhealthy)
}

// copySession copies the session that the path names.
func (m *mirror) copySession(r *request, v *view) {
	if record := m.records[catalog.SessionPrefix+r.name]; record != nil && record.Session != nil {
		v.records = []*storedRecord{record}
	}
}

func collectWanted(all map[string]*instance, wanted func(*instance) bool) (list []*instance) {
	for _, in := range all {
		if wanted(in) {
			list = append(list, in)
		}
	}
	return list
}

func (in *instance) isUnhealthy() bool {
	return slices.ContainsFunc(in.checks, func(c catalog.Check) bool { return c.Status != catalog.Passing })
}
