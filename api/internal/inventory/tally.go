package inventory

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
		for k, a := range s.namespace(ns).counts {
			sum.addAmount(k, a)
		}
	}
	return sum.kinds()
}

// countUnlisted counts the kinds that requests read from the replica.
func (n *namespace) countUnlisted() {
	lone := n.Services.Others(n.name).Lone
	n.counts.addCalm(thing.Instance, thing.Up, lone.Alive)
	n.counts.addCalm(thing.Instance, thing.Draining, lone.Draining)
	n.counts.addCalm(thing.Instance, thing.Unhealthy, lone.Critical)
	n.counts.addCalm(thing.Instance, thing.Held, lone.Held)

	n.read(func(r *registry.Replica) {
		for _, kind := range [...]string{thing.Device, thing.Person} {
			online, offline := r.Presence().CountOwners(n.name, kind == thing.Device)
			n.counts.addCalm(kind, thing.Online, online)
			n.counts.addCalm(kind, thing.Offline, offline)
		}
	})

	n.inSteps(func(r *registry.Replica, after string) string {
		rooms, next := roomKeys(r, n.name, after, nil)
		n.counts.addCalm(thing.Room, thing.Occupied, len(rooms))
		return next
	})
	n.inSteps(func(r *registry.Replica, after string) string {
		return visitLocks(r, n.name, after, func(l *lock.Summary) { n.counts.addCalm(thing.Lock, lockState(len(l.Holders)), 1) })
	})
}

// inSteps calls step in one view after another, each time with its last result, until that is "".
func (n *namespace) inSteps(step func(r *registry.Replica, after string) (next string)) {
	for after := ""; ; runtime.Gosched() { // renewals go first
		if n.read(func(r *registry.Replica) { after = step(r, after) }); after == "" {
			return
		}
		n.work.Add(stepSize / cheapPerThing)
	}
}
