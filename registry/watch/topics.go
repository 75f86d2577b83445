package watch

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// condition is one condition of a filter.
type condition struct {
	kind conditionKind
	text string
}

// conditionKind orders the conditions of a filter.
type conditionKind uint8

const (
	ofNothing conditionKind = iota
	ofNamespace
	ofService
	ofTag
	ofPrefix
	ofID
	ofOwner
	ofPresence // the owner comes online or goes offline
)

// topic is a node of a trie, and stands for the conditions on the path to it. An event descends
// only along conditions that it meets, so it reaches exactly the subscriptions that it matches,
// however many others share some of their conditions. The root is the topic of Everything.
type topic struct {
	condition
	parent   *topic
	slot     uint32   // in topics.bySlot
	closed   uint32   // members that have left, fewer than a quarter
	needRaw  uint32   // open members that need the encoding of events
	members  []uint32 // slots of subscriptions, in no order
	children map[condition]*topic
	prefixes map[int]int // number of children of kind ofPrefix, by length
}

// topics indexes the subscriptions of a hub. The hub's lock guards it.
type topics struct {
	root          *topic
	bySlot        slots[topic]
	subscriptions slots[Subscription] // nil for one that has left
	listings      []uint32            // by slot of a subscription: the topics that have it as a member; the slot is free at 0
	open          int                 // subscriptions that have not left
	names         int                 // listed names of all subscriptions
	byNamespace   map[string]int      // number of topics below each namespace
}

func newTopics() topics {
	t := topics{root: new(topic), byNamespace: make(map[string]int)}
	t.root.slot = t.bySlot.add(t.root)
	return t
}

// join adds a subscription to the topic of its filter, or to one topic for each listed name.
func (t *topics) join(s *Subscription, names []string) {
	s.slot, s.base = t.subscriptions.add(s), t.topicOf(&s.filter)
	if s.listed == ofNothing {
		s.links = []uint32{s.base.slot}
	} else {
		s.links = make([]uint32, len(names))
		for i, name := range names {
			s.links[i] = t.child(s.base, s.filter.NS, condition{s.listed, name}).slot
		}
		slices.Sort(s.links)
		s.links = slices.Compact(s.links)
		t.names += len(s.links)
	}
	if int(s.slot) == len(t.listings) {
		t.listings = append(t.listings, 0)
	}
	t.listings[s.slot] = uint32(len(s.links))
	t.open++
	for _, slot := range s.links {
		of := t.bySlot.items[slot]
		of.members = append(of.members, s.slot)
		if s.needsRaw() {
			of.needRaw++
		}
	}
}

// topicOf returns the topic of a filter's conditions other than its list.
func (t *topics) topicOf(f *Filter) *topic {
	if f.all {
		return t.root
	}
	at := t.child(t.root, f.NS, condition{ofNamespace, f.NS})
	if f.Service != "" {
		at = t.child(at, f.NS, condition{ofService, f.Service})
	}
	for _, tag := range slices.Compact(slices.Sorted(slices.Values(f.Tags))) {
		at = t.child(at, f.NS, condition{ofTag, tag})
	}
	if f.Prefix != "" {
		at = t.child(at, f.NS, condition{ofPrefix, f.Prefix})
	}
	if f.ID != "" {
		at = t.child(at, f.NS, condition{ofID, f.ID})
	}
	return at
}

// child returns the child of a topic in namespace ns, and adds it if it is missing.
func (t *topics) child(parent *topic, ns string, c condition) *topic {
	if known := parent.children[c]; known != nil {
		return known
	}
	c.text = strings.Clone(c.text)
	added := &topic{condition: c, parent: parent}
	added.slot = t.bySlot.add(added)
	t.byNamespace[ns]++
	if parent.children == nil {
		parent.children = make(map[condition]*topic)
	}
	parent.children[c] = added
	if c.kind == ofPrefix {
		if parent.prefixes == nil {
			parent.prefixes = make(map[int]int)
		}
		parent.prefixes[len(c.text)]++
	}
	return added
}

// leave removes a subscription. Its topics drop their closed members in batches, because finding a
// single member would miss the CPU's cache several times for each listed name.
func (t *topics) leave(s *Subscription) {
	t.subscriptions.items[s.slot] = nil
	t.open--
	for _, slot := range s.links {
		of := t.bySlot.items[slot]
		if s.needsRaw() {
			of.needRaw--
		}
		if of.closed++; 4*int(of.closed) >= len(of.members) {
			t.dropClosed(of)
			t.prune(of, s.filter.NS)
		}
	}
	if s.listed != ofNothing {
		t.names -= len(s.links)
	}
	s.links = nil
}

// dropClosed removes the members of a topic that have left.
func (t *topics) dropClosed(of *topic) {
	open := of.members[:0]
	for _, slot := range of.members {
		if t.subscriptions.items[slot] != nil {
			open = append(open, slot)
		} else if t.listings[slot]--; t.listings[slot] == 0 {
			t.subscriptions.remove(slot)
		}
	}
	if of.members, of.closed = open, 0; len(open) < cap(open)/4 {
		of.members = slices.Clone(open)
	}
}

// prune removes a topic and its ancestors as far as they are unused.
func (t *topics) prune(at *topic, ns string) {
	for ; at != t.root && len(at.members) == 0 && len(at.children) == 0; at = at.parent {
		if delete(at.parent.children, at.condition); len(at.parent.children) == 0 {
			at.parent.children = nil // a map does not shrink
		}
		if at.kind == ofPrefix {
			countDown(at.parent.prefixes, len(at.text))
		}
		countDown(t.byNamespace, ns)
		t.bySlot.remove(at.slot)
	}
}

func countDown[K comparable](counts map[K]int, key K) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

// lists tells whether a name is in the list of the subscription's filter.
func (s *Subscription) lists(name string) bool {
	of := s.base.children[condition{s.listed, name}]
	if of == nil {
		return false
	}
	_, found := slices.BinarySearch(s.links, of.slot)
	return found
}

// visitMatching visits the topics with members that an event matches, except the root. It may
// visit a topic twice.
func (t *topics) visitMatching(e *history.Event, visit func(*topic)) {
	ns := t.root.children[condition{ofNamespace, e.NS}]
	if ns == nil {
		return
	}
	if e.Lease != nil {
		ns.descend(e.ID, &e.Lease.Spec, visit)
	}
	if e.Before != nil && (e.Lease == nil || !sameConditions(&e.Before.Spec, &e.Lease.Spec)) {
		ns.descend(e.ID, &e.Before.Spec, visit)
	}
	if e.OwnerFirst || e.OwnerStatus {
		ns.children[condition{ofPresence, e.Lease.Spec.Owner}].descend("", nil, visit)
	}
	if e.OwnerLast {
		ns.children[condition{ofPresence, e.Before.Spec.Owner}].descend("", nil, visit)
	}
}

func sameConditions(a, b *lease.Spec) bool {
	return a.Service == b.Service && a.Owner == b.Owner && slices.Equal(a.Tags, b.Tags)
}

// descend visits a topic, which may be nil, and those below it whose conditions a lease meets.
func (t *topic) descend(id string, spec *lease.Spec, visit func(*topic)) {
	if t == nil {
		return
	}
	if len(t.members) > 0 {
		visit(t)
	}
	if len(t.children) == 0 {
		return
	}
	t.children[condition{ofService, spec.Service}].descend(id, spec, visit)
	for _, tag := range spec.Tags {
		t.children[condition{ofTag, tag}].descend(id, spec, visit)
	}
	for n := range t.prefixes {
		if n <= len(id) {
			t.children[condition{ofPrefix, id[:n]}].descend(id, spec, visit)
		}
	}
	t.children[condition{ofID, id}].descend(id, spec, visit)
	t.children[condition{ofOwner, spec.Owner}].descend(id, spec, visit)
}

// slots numbers items, and reuses the numbers of removed ones.
type slots[T any] struct {
	items []*T // nil in a free slot
	free  []uint32
}

func (s *slots[T]) add(item *T) (slot uint32) {
	if last := len(s.free) - 1; last >= 0 {
		slot, s.free = s.free[last], s.free[:last]
		s.items[slot] = item
		return slot
	}
	s.items = append(s.items, item)
	return uint32(len(s.items) - 1)
}

func (s *slots[T]) remove(slot uint32) {
	s.items[slot] = nil
	s.free = append(s.free, slot)
}

func (s *slots[T]) len() int { return len(s.items) - len(s.free) }
