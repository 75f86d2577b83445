package presence

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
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

func (t *Table) ordersMeta(spec *lease.Spec) bool {
	return spec.Owner != "" && spec.Service != "" && t.core.Rules >= core.MetaOrderRules
}

// leasesOfMember returns the leases of a member, without the one whose epoch is except; 0 leaves out none.
// complete is false if the member has more than maxSiblings.
func (t *Table) leasesOfMember(m member, except uint64) (found []lease.Lease, complete bool) {
	group, exists := t.leases.FindGroup(m.ns, m.room)
	o := t.Find(m.ns, m.owner)
	n := t.leasesIn(group, o)
	switch {
	case !exists, n == 0, n == 1 && except != 0:
		return nil, true
	case n > maxSiblings:
		return nil, false
	}

	for _, slot := range t.LeasesOf(o) {
		l := t.leases.At(slot)
		if l.Group != group || l.Epoch == except {
			continue
		}
		if l.IsPersonal() || t.core.Rules < core.RoomRules {
			found = append(found, t.leases.Copy(slot))
		}
	}
	return found, true
}

// WriteGrantedMeta records the order of the meta in the Spec of a new lease, before the lease is added. when may be nil.
func (t *Table) WriteGrantedMeta(ns string, spec *lease.Spec, epoch uint64, when *Written) {
	if !t.ordersMeta(spec) || len(spec.Meta) == 0 {
		return
	}

	l := lease.Lease{NS: ns, Spec: *spec, Epoch: epoch, GrantedAt: t.core.Wall}
	var others []lease.Lease
	if when != nil || spec.Parent.SameOwner {
		others, _ = t.leasesOfMember(memberOf(&l), 0)
	}

	t.writeMeta(&l, metaWrites{}, others, when, epoch)
	*spec = l.Spec
	if len(others) > 0 {
		t.MarkChanged(&l)
	}
}

// writeMeta stores the time of each key in a lease's meta. The keys in kept retain their times, and the others get new ones.
func (t *Table) writeMeta(l *lease.Lease, kept metaWrites, others []lease.Lease, when *Written, revision uint64) {
	now, latest := t.core.Wall, latestOf(others)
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

// MetaPatch is the part of a Patch that writes meta.
type MetaPatch struct {
	Replaces bool             // it replaces all keys
	Merge    *lease.MetaMerge // or nil
	Written  *Written         // or nil
}

// writes reports whether the patch sets or removes a key.
func (p MetaPatch) writes(key string) bool {
	return p.Replaces || p.Merge != nil && p.Merge.Names(key)
}

// WritePatchedMeta records the writes of a Patch in the patched lease, with the next revision. It reports whether
// watchers need an event, which they also do if only the merged meta changes.
func (t *Table) WritePatchedMeta(patch MetaPatch, before, after *lease.Lease) (visible bool) {
	if !t.ordersMeta(&before.Spec) {
		return !lease.SameContent(before, after)
	}

	when := patch.Written
	kept := writesOf(before)
	if when != nil && when.Seq < kept.seq {
		after.Spec.Meta = before.Spec.Meta
		return !lease.SameContent(before, after)
	}
	if when == nil && !isTab(before) && lease.SameContent(before, after) {
		return false
	}

	kept.keys = slices.DeleteFunc(kept.keys, func(k metaWrite) bool { return patch.writes(k.Key) })
	var others []lease.Lease
	complete := true
	if when != nil || isTab(before) {
		others, complete = t.leasesOfMember(memberOf(before), before.Epoch)
	}
	t.writeMeta(after, kept, others, when, t.core.Revision+1)

	// A lease whose meta changes becomes the newest, so the others can keep what they show. That saves an event for each.
	onlySetsKeys := patch.Merge != nil && len(patch.Merge.Remove) == 0
	if len(others) > 0 && (slices.Equal(before.Spec.Meta, after.Spec.Meta) || !onlySetsKeys) {
		t.MarkChanged(before)
	}

	shown := *after
	shown.Spec.Person.Writes = before.Spec.Person.Writes
	mergeUnknown := !complete && when != nil
	visible = !lease.SameContent(before, &shown) || mergeUnknown || changesMergedMeta(others, before, after)
	if !visible && when == nil {
		*after = *before
	}
	return visible
}

// changesMergedMeta reports whether the change of one lease changes the merged meta of its member.
func changesMergedMeta(others []lease.Lease, before, after *lease.Lease) bool {
	was := MergeMeta(append(others, *before))
	is := MergeMeta(append(others, *after))
	return !maps.Equal(was, is)
}

// MarkChanged notes that the other leases of the same member may show outdated values.
func (t *Table) MarkChanged(l *lease.Lease) {
	if t.ordersMeta(&l.Spec) && len(l.Spec.Meta) > 0 && isTab(l) {
		t.entry.changedMembers = append(t.entry.changedMembers, memberOf(l))
	}
}

// resyncMembers makes the leases of the changed members show the latest values, with an event for each.
func (t *Table) resyncMembers() {
	done := make(map[member]bool)
	for _, m := range t.entry.changedMembers {
		if !done[m] {
			done[m] = true
			t.resync(m)
		}
	}
	t.entry.changedMembers = nil
}

func (t *Table) resync(m member) {
	all, _ := t.leasesOfMember(m, 0)
	slices.SortFunc(all, func(a, b lease.Lease) int { return cmp.Compare(b.Revision, a.Revision) })

	latest, left := latestOf(all), maxResynced
	for _, before := range all {
		after := before
		w := writesOf(&before)
		w.store(&after, latest)
		if left > 0 && !slices.Equal(before.Spec.Meta, after.Spec.Meta) {
			left--
			t.core.NextRevision()
			t.writer.Update(&before, after)
		}
	}
}
