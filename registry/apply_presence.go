package registry

import (
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/record"
)

// PersonPatch is the part of a Patch that concerns the owner of the lease. A lease without one ignores it.
type PersonPatch struct {
	Choice  *presence.Choice
	Idle    *bool
	Profile *string
	Stamp   lease.ProfileStamp // of Profile
	Written *presence.Written  // it needs MetaOrderRules
}

// The flags that begin an encoded PersonPatch.
const (
	patchChoice = 1 << iota
	patchIdle
	patchIsIdle
	patchProfile
	patchWritten
	patchStamp
	patchWholePerson = 1<<iota - 1
)

func (p *PersonPatch) append(dst []byte) []byte {
	flags := record.Bit(p.Choice != nil, patchChoice) |
		record.Bit(p.Idle != nil, patchIdle) |
		record.Bit(p.Idle != nil && *p.Idle, patchIsIdle) |
		record.Bit(p.Profile != nil, patchProfile) |
		record.Bit(p.Written != nil, patchWritten) |
		record.Bit(p.Stamp != lease.ProfileStamp{}, patchStamp)

	dst = append(dst, flags)
	if p.Choice != nil {
		dst = p.Choice.Append(dst)
	}
	if p.Profile != nil {
		dst = record.AppendString(dst, *p.Profile)
	}
	dst = p.Written.Append(dst)
	return p.Stamp.Append(dst)
}

func (r *reader) personPatch() *PersonPatch {
	p := new(PersonPatch)
	flags := r.Flags(patchWholePerson)
	if flags&patchChoice != 0 {
		p.Choice = presence.ReadChoice(&r.Reader)
	}
	if flags&patchIdle != 0 {
		p.Idle = new(flags&patchIsIdle != 0)
	}
	if flags&patchProfile != 0 {
		p.Profile = new(r.Text())
	}
	if flags&patchWritten != 0 {
		p.Written = presence.ReadWritten(&r.Reader)
	}
	if flags&patchStamp != 0 {
		p.Stamp = lease.ReadProfileStamp(&r.Reader)
	}
	return p
}

func (p *PersonPatch) applyTo(person *lease.Person) {
	if p.Idle != nil {
		person.Idle = *p.Idle
	}
	if p.Profile != nil {
		person.Profile = *p.Profile
		person.Stamp = p.Stamp
	}
}

// withNewestProfile returns a Patch whose profile is at least as new as the owner's current profile.
func (s *State) withNewestProfile(c *Patch) *Patch {
	if c.Person == nil || c.Person.Profile == nil {
		return c
	}
	slot, alive := s.leases.FindID(c.NS, c.ID)
	if !alive || s.leases.At(slot).Epoch != c.Epoch {
		return c
	}

	l := s.leases.At(slot)
	offered := lease.Person{Profile: *c.Person.Profile, Stamp: c.Person.Stamp}
	s.presence.AdoptProfile(c.NS, s.leases.Group(l.Group).Service, l.Relations().Owner, &offered)

	person := *c.Person
	person.Profile = &offered.Profile
	person.Stamp = offered.Stamp

	patch := *c
	patch.Person = &person
	return &patch
}

// metaPatch returns what package presence needs to order the writes of a membership.
func (c *Patch) metaPatch() presence.MetaPatch {
	p := presence.MetaPatch{Replaces: c.Meta != nil, Merge: c.Merge}
	if c.Person != nil {
		p.Written = c.Person.Written
	}
	return p
}

// leaseWriter implements presence.LeaseWriter.
type leaseWriter struct{ state *State }

func (w leaseWriter) Update(before *lease.Lease, after lease.Lease) {
	s := w.state
	s.rewriteLease(before.Slot, &after)
	s.emitEvent(history.EventUpdated, before, new(s.leases.Copy(before.Slot)), nil)
}

func (w leaseWriter) SetProfile(ns, id string, epoch uint64, to lease.Person) {
	person := PersonPatch{Profile: &to.Profile, Stamp: to.Stamp}
	patch := Patch{NS: ns, ID: id, Epoch: epoch, Person: &person}
	patch.applyToLease(w.state)
}

// indexOwner counts a lease for its owner, if it has one.
func (s *State) indexOwner(l *lease.Live) {
	if relations := l.Relations(); relations.Owner != "" {
		s.presence.AddLease(s.leases.Group(l.Group).NS(), l, &relations)
	}
}

// unindexOwner undoes indexOwner.
func (s *State) unindexOwner(l *lease.Live) {
	if relations := l.Relations(); relations.Owner != "" {
		s.presence.RemoveLease(s.leases.Group(l.Group).NS(), l, &relations)
	}
}
