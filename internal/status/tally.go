package status

import (
	"runtime"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lock"
)

// tally counts things by kind and state.
type tally map[kindState]amount

type kindState struct{ kind, state string }

type amount struct{ all, trouble, silenced int }

func (c tally) add(t *wire.Thing, n int) {
	a := amount{all: n}
	if t.Severity != "" {
		a.trouble = n
	}
	if t.Silenced {
		a.silenced = n
	}
	c.addAmount(kindState{t.Kind, t.State}, a)
}

func (c tally) addAmount(k kindState, a amount) {
	sum := c[k]
	c[k] = amount{sum.all + a.all, sum.trouble + a.trouble, sum.silenced + a.silenced}
}

func (c tally) addAll(other tally) {
	for k, a := range other {
		c.addAmount(k, a)
	}
}

func (c tally) hasTrouble(kind string) bool {
	for k, a := range c {
		if k.kind == kind && a.trouble > 0 {
			return true
		}
	}
	return false
}

func (c tally) addCalm(kind, state string, n int) {
	c.addAmount(kindState{kind, state}, amount{all: n})
}

// kinds returns the kinds that have things.
func (c tally) kinds() []wire.KindCount {
	list := []wire.KindCount{}
	for _, kind := range thing.Kinds {
		k := wire.KindCount{Kind: kind}
		for _, state := range thing.States {
			if a := c[kindState{kind, state}]; a.all > 0 { // less than 0 if a thing changed while it was counted
				k.Total, k.Trouble, k.Silenced = k.Total+a.all, k.Trouble+a.trouble, k.Silenced+a.silenced
				k.States = append(k.States, wire.StateCount{State: state, Count: a.all})
			}
		}
		if k.Total > 0 {
			list = append(list, k)
		}
	}
	return list
}

// Kinds counts the things of some namespaces.
func (s *Snapshot) Kinds(namespaces ...string) []wire.KindCount {
	sum := tally{}
	for _, ns := range namespaces {
		n := s.namespace(ns)
		sum.addAll(n.counts)
		sum.addAll(n.unlisted())
	}
	return sum.kinds()
}

// countUnlisted counts the kinds that requests read from the replica.
func (n *namespace) countUnlisted() tally {
	counts := tally{}
	counts.addCalm(thing.Instance, thing.Up, n.lone.Alive)
	counts.addCalm(thing.Instance, thing.Draining, n.lone.Draining)
	counts.addCalm(thing.Instance, thing.Unhealthy, n.lone.Critical)
	counts.addCalm(thing.Instance, thing.Held, n.lone.Held)
	counts.addCalm(thing.Room, thing.Occupied, n.rooms)

	n.read(func(r *registry.Replica) {
		for _, kind := range [...]string{thing.Device, thing.Person} {
			online, offline := r.Presence().CountOwners(n.name, kind == thing.Device)
			counts.addCalm(kind, thing.Online, online)
			counts.addCalm(kind, thing.Offline, offline)
		}
	})

	// A blocked lock becomes free without an event, so no follower can count the locks.
	countLock := func(l *lock.Summary) { counts.addCalm(thing.Lock, lockState(len(l.Holders)), 1) }
	for after := ""; ; runtime.Gosched() { // renewals go first
		n.read(func(r *registry.Replica) { after = visitLocks(r, n.name, after, countLock) })
		if after == "" {
			return counts
		}
		n.work.Add(stepSize / cheapPerThing)
	}
}
