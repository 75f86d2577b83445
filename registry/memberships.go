package registry

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// These limits are part of the rules. They bound the work for clients that merge leases themselves
// (see metaWrites.store), and do not affect MergeMeta.
const (
	maxSiblings = 32 // with more leases of a person in a room, each shows its own values
	maxResynced = 4  // leases that one entry changes for a person in a room
)

// member names a person in a room.
type member struct{ ns, room, owner string }

func memberOf(l *lease.Lease) member { return member{l.NS, l.Spec.Service, l.Spec.Owner} }

// isTab reports whether a lease is a client's membership of a room, rather than a service's instance that has an owner.
func isTab(l *lease.Lease) bool { return l.Spec.Parent.SameOwner || writesOf(l).seq != 0 }

// memberships records the order in which the devices of a person write their meta in a room.
type memberships struct{ s *State }

func (m memberships) covers(spec *lease.Spec) bool {
	return spec.Owner != "" && spec.Service != "" && m.s.core.Rules >= core.MetaOrderRules
}

// leasesOf returns the leases of a member, without the one whose epoch is except; 0 leaves out none.
// complete is false if the member has more than maxSiblings.
func (m memberships) leasesOf(who member, except uint64) (found []lease.Lease, complete bool) {
	s := m.s
	group, exists := s.leases.FindGroup(who.ns, who.room)
	o := s.owners.Find(who.ns, who.owner)
	switch n := s.owners.LeasesIn(group, o); {
	case !exists, n == 0, n == 1 && except != 0:
		return nil, true
	case n > maxSiblings:
		return nil, false
	}
	for _, slot := range s.leasesOf(o) {
		if l := s.leases.At(slot); l.Group == group && l.Epoch != except && (l.IsPersonal() || s.core.Rules < core.RoomRules) {
			found = append(found, s.leases.Copy(slot))
		}
	}
	return found, true
}

// grant records the meta of a Grant in its Spec, before the lease is added.
func (m memberships) grant(c *Grant, epoch uint64) {
	if !m.covers(&c.Spec) || len(c.Spec.Meta) == 0 {
		return
	}
	l := lease.Lease{NS: c.NS, Spec: c.Spec, Epoch: epoch, GrantedAt: m.s.core.Wall}
	var others []lease.Lease
	if c.Written != nil || c.Spec.Parent.SameOwner {
		others, _ = m.leasesOf(memberOf(&l), 0)
	}
	m.write(&l, metaWrites{}, others, c.Written, epoch)
	if c.Spec = l.Spec; len(others) > 0 {
		m.markChanged(&l)
	}
}

// write stores the time of each key in a lease's meta. The keys in kept retain their times, and the others get new ones.
func (m memberships) write(l *lease.Lease, kept metaWrites, others []lease.Lease, when *Written, revision uint64) {
	now, latest := m.s.core.Wall, latestOf(others)
	w := metaWrites{seq: kept.seq, wall: now}
	if when != nil {
		w.seq = when.Seq
	}
	for _, p := range l.Spec.Meta {
		wall, restored := when.timeOf(p.Key, now)
		k := metaWrite{Pair: p, wall: wall, revision: revision}
		if i := slices.IndexFunc(kept.keys, func(old metaWrite) bool { return old.Key == p.Key }); i >= 0 {
			k = kept.keys[i]
		} else if ahead := latest[p.Key].wall; ahead > now && !restored { // the clock was set back
			k.wall = ahead
		}
		w.keys = append(w.keys, k)
	}
	latest.add(w.keys)
	w.store(l, latest)
}

// patch records the writes of a Patch in the patched lease, with the next revision. It reports whether
// watchers need an event, which they also do if only the merged meta changes.
func (m memberships) patch(c *Patch, before, after *lease.Lease) (visible bool) {
	if !m.covers(&before.Spec) {
		return !lease.SameContent(before, after)
	}
	var when *Written
	if c.Person != nil {
		when = c.Person.Written
	}
	kept := writesOf(before)
	if when != nil && when.Seq < kept.seq {
		after.Spec.Meta = before.Spec.Meta
		return !lease.SameContent(before, after)
	}
	if when == nil && !isTab(before) && lease.SameContent(before, after) {
		return false
	}
	kept.keys = slices.DeleteFunc(kept.keys, func(k metaWrite) bool { return c.Meta != nil || c.Merge != nil && c.Merge.Names(k.Key) })
	others, complete := []lease.Lease(nil), true
	if when != nil || isTab(before) {
		others, complete = m.leasesOf(memberOf(before), before.Epoch)
	}
	m.write(after, kept, others, when, m.s.core.Revision+1)

	// A lease whose meta changes becomes the newest, so the others can keep what they show. That saves an event for each.
	if len(others) > 0 && (slices.Equal(before.Spec.Meta, after.Spec.Meta) || c.Merge == nil || len(c.Merge.Remove) > 0) {
		m.markChanged(before)
	}
	shown := *after
	shown.Spec.Person.Writes = before.Spec.Person.Writes
	visible = !lease.SameContent(before, &shown) || !complete && when != nil ||
		!maps.Equal(MergeMeta(append(others, *before)), MergeMeta(append(others, *after)))
	if !visible && when == nil {
		*after = *before
	}
	return visible
}

// markChanged notes that the other leases of the same member may show outdated values.
func (m memberships) markChanged(l *lease.Lease) {
	if m.covers(&l.Spec) && len(l.Spec.Meta) > 0 && isTab(l) {
		m.s.entry.changedMembers = append(m.s.entry.changedMembers, memberOf(l))
	}
}

// endEntry makes the leases of the changed members show the latest values, with an event for each.
func (m memberships) endEntry() {
	done := make(map[member]bool)
	for _, who := range m.s.entry.changedMembers {
		if !done[who] {
			done[who] = true
			m.resync(who)
		}
	}
	m.s.entry.changedMembers = nil
}

func (m memberships) resync(who member) {
	all, _ := m.leasesOf(who, 0)
	slices.SortFunc(all, func(a, b lease.Lease) int { return cmp.Compare(b.Revision, a.Revision) })
	latest, left := latestOf(all), maxResynced
	for _, before := range all {
		after, w := before, writesOf(&before)
		if w.store(&after, latest); left > 0 && !slices.Equal(before.Spec.Meta, after.Spec.Meta) {
			left--
			m.s.core.NextRevision()
			m.s.rewriteLease(before.Slot, &after)
			m.s.emitEvent(history.EventUpdated, &before, new(m.s.leases.Copy(before.Slot)), nil)
		}
	}
}
