package registry

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/owners"
	"github.com/rollcall/rollcall/registry/lease"
)

// Each tab of a person has its own ticket, and so its own profile. A newer profile is written to the leases
// of the older tabs, so that every view agrees, and so that it stays when the newer tab closes.
//
// A backend may also give a person different profiles on purpose, such as an alias in one room. So a
// profile passes only between leases in the same room, and between tickets that list the same rooms:
//
//	tab  ticket  rooms  profile  shows in a  shows in b
//	1    oldest  a, b   Ann      Anna        Anne
//	2    newer   a, b   Anne     not joined  not joined
//	3    newest  a      Anna     Anna        may not join
//
// A lease without a profile takes no part.

// HasOlderProfile reports whether a device of an owner has another profile than person, from an older ticket.
func (s *State) HasOlderProfile(ns, owner string, person *lease.Person) bool {
	return slices.ContainsFunc(s.owners.Find(ns, owner).Devices, func(device uint64) bool {
		has := s.leases.Live(device).Relations().Person
		return has.Profile != "" && has.Profile != person.Profile && person.Stamp.After(has.Stamp)
	})
}

// profiles keeps the newest profile on the leases of a person.
type profiles struct{ s *State }

// adopt replaces the profile that a lease in a room is about to get, if its owner has a newer one. If other
// leases differ from the result, endEntry updates them.
func (p profiles) adopt(who member, person *lease.Person) {
	if person.Profile == "" || person.Stamp == (lease.ProfileStamp{}) {
		return
	}

	o, rooms, differs := p.s.owners.Find(who.ns, who.owner), person.Stamp.Rooms, false
	for _, slot := range p.sources(o, who) {
		l := p.s.leases.At(slot)
		other := l.Relations().Person
		if other.Profile == "" || other.Stamp.Rooms != rooms && (who.room == "" || p.roomOf(l) != who.room) {
			continue
		}
		differs = differs || other.Profile != person.Profile
		if stamp := other.Stamp; stamp.After(person.Stamp) {
			person.Profile, person.Stamp = other.Profile, stamp
		}
	}

	if changed := &p.s.entry.changedProfiles; differs && !slices.Contains(*changed, o) {
		*changed = append(*changed, o)
	}
}

// sources returns the slots of the leases that may have a newer profile for a member. The devices
// are enough for a room that the person enters, which keeps a join of many rooms cheap.
func (p profiles) sources(o *owners.Owner, who member) (slots []uint32) {
	if group, exists := p.s.leases.FindGroup(who.ns, who.room); exists && who.room != "" && p.s.owners.LeasesIn(group, o) > 0 {
		return p.s.leasesOf(o)
	}

	for _, device := range o.Devices {
		slot, _ := p.s.leases.FindEpoch(device)
		slots = append(slots, slot)
	}
	return slots
}

func (p profiles) roomOf(l *lease.Live) string { return p.s.leases.Group(l.Group).Service }

// endEntry writes the newest profiles to the leases of the changed owners, with an event for each.
func (p profiles) endEntry() {
	for _, o := range p.s.entry.changedProfiles {
		p.spread(o)
	}
	p.s.entry.changedProfiles = nil
}

func (p profiles) spread(o *owners.Owner) {
	var all []lease.Lease
	for _, slot := range p.s.leasesOf(o) {
		if l := p.s.leases.Copy(slot); l.Spec.Person.Profile != "" {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b lease.Lease) int { return cmp.Compare(a.Revision, b.Revision) }) // see settleStatus

	byRooms, inRoom := make(map[uint64]lease.Person), make(map[string]lease.Person)
	for i := range all {
		if own := all[i].Spec.Person; own.Stamp.Rooms != 0 {
			byRooms[own.Stamp.Rooms] = newerProfile(byRooms[own.Stamp.Rooms], own)
		}
	}
	for i := range all {
		if spec := &all[i].Spec; spec.Service != "" {
			inRoom[spec.Service] = newerProfile(inRoom[spec.Service], byRooms[spec.Person.Stamp.Rooms])
		}
	}

	for i := range all {
		l := &all[i]
		newest := newerProfile(inRoom[l.Spec.Service], byRooms[l.Spec.Person.Stamp.Rooms])
		if newest.Profile != "" && newest.Profile != l.Spec.Person.Profile {
			patch := Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Person: &PersonPatch{Profile: &newest.Profile, Stamp: newest.Stamp}}
			patch.applyToLease(p.s)
		}
	}
}

// newerProfile returns the person whose profile has the newer ticket, or a if they are equally new.
func newerProfile(a, b lease.Person) lease.Person {
	if b.Stamp.After(a.Stamp) {
		return b
	}
	return a
}

// resolvePatch returns a Patch whose profile is no older than that of the lease's owner.
func (p profiles) resolvePatch(c *Patch) *Patch {
	if c.Person == nil || c.Person.Profile == nil {
		return c
	}
	slot, alive := p.s.leases.FindID(c.NS, c.ID)
	if !alive || p.s.leases.At(slot).Epoch != c.Epoch {
		return c
	}

	l, offered := p.s.leases.At(slot), lease.Person{Profile: *c.Person.Profile, Stamp: c.Person.Stamp}
	p.adopt(member{c.NS, p.roomOf(l), l.Relations().Owner}, &offered)

	patch, person := *c, *c.Person
	patch.Person, person.Profile, person.Stamp = &person, &offered.Profile, offered.Stamp
	return &patch
}
