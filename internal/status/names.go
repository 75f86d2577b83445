package status

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// restingStates has the state of a thing of which no lease is known.
var restingStates = map[string]string{
	thing.Machine: thing.Stopped, thing.Service: thing.Stopped, thing.Instance: thing.Stopped,
	thing.Lock: thing.Free, thing.Room: thing.Empty, thing.Device: thing.Offline, thing.Person: thing.Offline,
}

// Named returns the things of any kind that have a name. If there is none, it tries the name as the id of a lease,
// as the subject of a past incident, and then as the host of a machine.
func (s *Snapshot) Named(ns, name string) (things []wire.Thing) {
	n := s.namespace(ns)
	for _, kind := range thing.Kinds {
		if t, found := n.find(keyOf(kind, name)); found {
			things = append(things, t)
		}
	}
	if len(things) > 0 {
		return things
	}

	if k, known := n.holderOf(name); known {
		if t, found := n.findOrResting(k.kind, k.name); found {
			return []wire.Thing{t}
		}
	}
	for _, kind := range thing.Kinds {
		if t, found := n.findPast(keyOf(kind, name)); found {
			things = append(things, t)
		}
	}
	if len(things) > 0 {
		return things
	}

	if t, found := n.findByHost(name); found {
		return []wire.Thing{t}
	}
	return nil
}

// holderOf returns the machine, the lock or the owner that the lease of an id stands for.
func (n *namespace) holderOf(id string) (k key, known bool) {
	n.read(func(r *registry.Replica) {
		spec, found := r.Query().LatestSpec(n.name, id)
		switch kind := spec.Kind(id); {
		case kind == lease.Machine:
			k, known = key{thing.Machine, catalog.MachineName(id)}, true
		case !found:
		case kind == lease.Contender:
			k, known = key{thing.Lock, lock.Name(id)}, true
		case spec.Owner != "":
			owner, _ := ofOwner(r, n.name, spec.Owner)
			k, known = key{owner.Kind, spec.Owner}, true
		}
	})
	return k, known
}

// findPast returns a thing that only ended incidents know. A job that is no longer listed was retired, and a fleet
// without a minimum is no service.
func (n *namespace) findPast(k key) (wire.Thing, bool) {
	state, ended := restingStates[k.kind], n.incidents.Ended
	if state == "" || k.kind == thing.Room || k.kind == thing.Person {
		return wire.Thing{}, false
	}

	i := slices.IndexFunc(ended, func(in *incident.Incident) bool { return n.isAbout(in, k) && !in.IsFleet() })
	if i < 0 {
		return wire.Thing{}, false
	}

	ref := ended[i].Thing()
	if ref.Watched {
		ref.Name = k.name
	}
	t := n.resting(k.kind, ref.Name)
	t.Watched = ref.Watched
	return t, true
}

// isAbout reports whether a thing is the subject of an incident.
func (n *namespace) isAbout(in *incident.Incident, k key) bool {
	hasOwnName := k.kind == thing.Client || k.kind == thing.Mail || in.Watched // it may differ from that of the subject
	mayMatch := in.Subject.Name == k.name || hasOwnName
	return in.NS == n.name && mayMatch && n.keyOfIncident(in) == k
}

// findOrResting is find for a caller who names the kind. As in their own routes, any lock is free, any room is empty,
// and any owner is offline.
func (n *namespace) findOrResting(kind, name string) (wire.Thing, bool) {
	k := keyOf(kind, name)
	if t, found := n.find(k); found {
		return t, true
	}
	if t, found := n.findPast(k); found {
		return t, true
	}

	switch kind {
	case thing.Person, thing.Device:
		other := map[string]string{thing.Person: thing.Device, thing.Device: thing.Person}[kind]
		if t, found := n.find(key{other, name}); found { // the caller may know no more than that it is an owner
			return t, true
		}
		return n.resting(kind, name), true
	case thing.Machine:
		return n.findByHost(name)
	case thing.Lock, thing.Room:
		return n.resting(kind, name), true
	}
	return wire.Thing{}, false
}

func (n *namespace) resting(kind, name string) wire.Thing {
	t := wire.Thing{NS: n.name, ThingRef: wire.ThingRef{Kind: kind, Name: name, State: restingStates[kind]}}
	if kind == thing.Lock {
		t.ID = keyOf(kind, name).name
	}
	return t
}
