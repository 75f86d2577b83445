package presence

import (
	"cmp"
	"slices"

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
func (r *Reader) HasOlderProfile(ns, owner string, person *lease.Person) bool {
	return slices.ContainsFunc(r.Find(ns, owner).Devices, func(device uint64) bool {
		has := r.leases.Live(device).Relations().Person
		return has.Profile != "" && has.Profile != person.Profile && person.Stamp.After(has.Stamp)
	})
}

// AdoptProfile replaces the profile that a lease in a room is about to get, if its owner has a newer one. If other
// leases differ from the result, spreadProfiles updates them.
func (t *Table) AdoptProfile(ns, room, owner string, person *lease.Person) {
	if person.Profile == "" || person.Stamp == (lease.ProfileStamp{}) {
		return
	}

	m := member{ns, room, owner}
	o := t.Find(ns, owner)
	rooms := person.Stamp.Rooms // of its own ticket; the loop may replace the stamp
	differs := false
	for _, slot := range t.profileSources(o, m) {
		l := t.leases.At(slot)
		other := l.Relations().Person
		if other.Profile == "" {
			continue
		}
		if other.Stamp.Rooms != rooms && (room == "" || t.roomOf(l) != room) {
			continue
		}

		differs = differs || other.Profile != person.Profile
		if other.Stamp.After(person.Stamp) {
			person.Profile = other.Profile
			person.Stamp = other.Stamp
		}
	}

	if changed := &t.entry.changedProfiles; differs && !slices.Contains(*changed, o) {
		*changed = append(*changed, o)
	}
}

// profileSources returns the slots of the leases that may have a newer profile for a member. The devices
// are enough for a room that the person enters, which keeps a join of many rooms cheap.
func (t *Table) profileSources(o *Owner, m member) (slots []uint32) {
	group, exists := t.leases.FindGroup(m.ns, m.room)
	if exists && m.room != "" && t.leasesIn(group, o) > 0 {
		return t.LeasesOf(o)
	}

	for _, device := range o.Devices {
		slot, _ := t.leases.FindEpoch(device)
		slots = append(slots, slot)
	}
	return slots
}

func (t *Table) roomOf(l *lease.Live) string { return t.leases.Group(l.Group).Service }

// spreadProfiles writes the newest profiles to the leases of the changed owners, with an event for each.
func (t *Table) spreadProfiles() {
	for _, o := range t.entry.changedProfiles {
		t.spreadProfile(o)
	}
	t.entry.changedProfiles = nil
}

func (t *Table) spreadProfile(o *Owner) {
	var all []lease.Lease
	for _, slot := range t.LeasesOf(o) {
		if l := t.leases.Copy(slot); l.Spec.Person.Profile != "" {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b lease.Lease) int { return cmp.Compare(a.Revision, b.Revision) }) // see SettleStatus

	byRooms := make(map[uint64]lease.Person)
	inRoom := make(map[string]lease.Person)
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
			t.writer.SetProfile(l.NS, l.ID, l.Epoch, newest)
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
