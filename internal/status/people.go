package status

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

// This file has the things of presence: people, devices and rooms.

func ownerKeys(devices bool) func(*registry.Replica, string, string, *Query) ([]string, string) {
	return func(r *registry.Replica, ns, after string, q *Query) (keys []string, next string) {
		selected := presence.OwnerQuery{NS: ns, After: after, Online: q.wantsState(thing.Online), Offline: q.wantsState(thing.Offline), Limit: stepSize}
		if keys = r.Presence().OwnersOfKind(selected, devices); len(keys) == stepSize {
			next = keys[stepSize-1]
		}
		return keys, next
	}
}

// ofOwner returns a person or a device.
func ofOwner(r *registry.Replica, ns, name string) (wire.Thing, bool) {
	o, known := r.Presence().OwnerTraits(ns, name)
	t := wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Person, Name: name, State: thing.Offline}, Since: wire.Time(o.LastSeen)}
	if o.Online {
		t.State, t.Since, t.Label = thing.Online, wire.Time(o.Oldest.GrantedAt), nameInProfile(o.Oldest.Spec.Person.Profile)
	}

	if !o.IsDevice {
		if t.Count = o.Devices; o.Online && o.Status != lease.StatusOnline {
			t.Reason = o.Status.String()
		}
		return t, known
	}

	lease, _ := ofID(r, ns, name)
	t.Kind, t.Service, t.Address = thing.Device, lease.Service, lease.Address
	if o.Online || lease.State == thing.Dead || lease.State == thing.Stopped { // an invisible one gives no reason
		t.Reason = lease.Reason
	}
	return t, known
}

func findOwner(kind string) func(*registry.Replica, string, string) (wire.Thing, bool) {
	return func(r *registry.Replica, ns, name string) (wire.Thing, bool) {
		if t, known := ofOwner(r, ns, name); known && t.Kind == kind {
			return t, true
		}
		return wire.Thing{}, false
	}
}

// nameInProfile returns the member "name" of a profile, if that is a string.
func nameInProfile(profile string) string {
	var p struct {
		Name string `json:"name"`
	}
	if profile == "" || json.Unmarshal([]byte(profile), &p) != nil {
		return ""
	}
	return words.Line(p.Name, wire.MaxID)
}

func roomKeys(r *registry.Replica, ns, after string, _ *Query) (keys []string, next string) {
	services := r.Query().Services(ns, after, stepSize)
	for i := range services {
		if services[i].Owners == 0 {
			continue
		}
		if people, _ := r.Presence().Room(ns, services[i].Service); people > 0 {
			keys = append(keys, services[i].Service)
		}
	}

	if len(services) == stepSize {
		next = services[stepSize-1].Service
	}
	return keys, next
}

// readRooms notes which of some services are occupied rooms.
func (n *roster) readRooms(names []string) {
	for step := range slices.Chunk(names, stepSize) {
		n.replay.read(func(r *registry.Replica) {
			for _, name := range step {
				if people, _ := r.Presence().Room(n.name, name); people == 0 {
					delete(n.rooms, name)
				} else if _, known := n.rooms[name]; !known {
					n.rooms[strings.Clone(name)] = struct{}{}
				}
			}
		})
	}
	n.replay.work += len(names) / cheapPerThing
}

func findRoom(r *registry.Replica, ns, name string) (wire.Thing, bool) {
	people, since := r.Presence().Room(ns, name)
	if people == 0 {
		return wire.Thing{}, false
	}

	t := wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Room, Name: name, State: thing.Occupied}, Since: wire.Time(since), Count: people}
	t.Reason = thing.Count(people, thing.Person)
	return t, true
}

// countMail sets Waiting for the people and devices among some things, as far as the caller may know it.
func (s *Snapshot) countMail(things []wire.Thing, who Caller) {
	s.view(func(r *registry.Replica, mono time.Duration) {
		for i := range things {
			t := &things[i]
			if t.Kind != thing.Person && t.Kind != thing.Device {
				continue
			}

			if t.MailHidden = !who.CountsAllMail(); !t.MailHidden {
				t.Waiting = r.Mail().Waiting(t.NS, t.Name)
			}
			if t.Kind != thing.Device || !who.MayCountMail(t.NS, t.Name) {
				continue
			}

			// While a device is online, its own mailbox has a copy of each message to its owner.
			if own := r.Mail().Mailbox(t.NS, t.Name, r.ClusterNow(mono)).Pending; r.Leases().EpochOf(t.NS, t.Name) != 0 {
				t.Waiting = max(t.Waiting, own)
			} else {
				t.Waiting += own
			}
		}
	})
}
