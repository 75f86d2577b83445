package watch

import (
	"github.com/rollcall/rollcall/internal/notify"
	"github.com/rollcall/rollcall/registry"
)

// topic says for which events a subscription is woken: those of its id, else of its service,
// else of its namespace. Everything is woken for all events.
type topic struct {
	ns   string
	kind topicKind
	name string
}

type topicKind uint8

const (
	ofNamespace topicKind = iota
	ofService
	ofID
	ofAll
)

func (f *Filter) topic() topic {
	switch {
	case f.all:
		return topic{kind: ofAll}
	case f.ID != "":
		return topic{f.NS, ofID, f.ID}
	case f.Service != "":
		return topic{f.NS, ofService, f.Service}
	}
	return topic{f.NS, ofNamespace, ""}
}

// group has the subscriptions of one topic.
type group struct {
	topic   topic
	members int
	idle    []*Subscription // subscriptions that have checked all events
}

// addIdle makes a subscription idle.
func (g *group) addIdle(s *Subscription) {
	s.idle, s.at = true, len(g.idle)
	g.idle = append(g.idle, s)
}

// removeIdle removes an idle subscription.
func (g *group) removeIdle(s *Subscription) {
	last := len(g.idle) - 1
	moved := g.idle[last]
	g.idle[s.at], moved.at = moved, s.at
	g.idle[last] = nil
	g.idle = g.idle[:last]
	s.idle = false
}

// sleepers are the channels of subscriptions that have to be woken. They are woken after the
// hub's lock was released: their readers need that lock first, and would all wait for it.
type sleepers []chan struct{}

func (w sleepers) wakeAll() {
	for _, c := range w {
		notify.Wake(c)
	}
}

// wakeIdle ends the idleness of all subscriptions of the group. No event up to revision seen
// concerns them, else they would not be idle.
func (g *group) wakeIdle(seen uint64, w *sleepers) {
	for _, s := range g.idle {
		s.endIdle(seen)
		*w = append(*w, s.wake)
	}
	clear(g.idle)
	g.idle = g.idle[:0]
}

// topics finds the group of a topic.
type topics map[topic]*group

func (t topics) join(of topic) *group {
	g := t[of]
	if g == nil {
		g = &group{topic: of}
		t[of] = g
	}
	g.members++
	return g
}

func (t topics) leave(g *group) {
	if g.members--; g.members == 0 {
		delete(t, g.topic)
	}
}

// wakeConcerned ends the idleness of the subscriptions that an event may concern.
func (t topics) wakeConcerned(e *registry.Event, w *sleepers) {
	t.visitConcerned(e, func(g *group) bool {
		g.wakeIdle(e.Revision-1, w)
		return true
	})
	if g := t[topic{kind: ofAll}]; g != nil {
		g.wakeIdle(e.Revision-1, w)
	}
}

// hasReader tells whether a subscription may need the encoding of an event.
func (t topics) hasReader(e *registry.Event) (found bool) {
	t.visitConcerned(e, func(*group) bool {
		found = true
		return false
	})
	return found
}

// visitConcerned visits the groups of the subscriptions that an event may concern, except the group
// of Everything, until visit returns false.
func (t topics) visitConcerned(e *registry.Event, visit func(*group) bool) {
	of := [...]topic{{e.NS, ofID, e.ID}, {e.NS, ofNamespace, ""}, serviceOf(e.NS, e.Lease), serviceOf(e.NS, e.Before)}
	for _, one := range of {
		if g := t[one]; g != nil && !visit(g) {
			return
		}
	}
}

// serviceOf returns the topic of a lease's service. If there is none, it returns a topic without
// subscriptions.
func serviceOf(ns string, l *registry.Lease) topic {
	if l == nil || l.Spec.Service == "" {
		return topic{}
	}
	return topic{ns, ofService, l.Spec.Service}
}
