package params

import (
	"cmp"
	"fmt"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// nested reads the members of an object inside the body. Their problem becomes one of that name.
func (f *Members) nested(name string, v codec.Value, read func(*Members)) {
	if v.Kind != codec.Object {
		f.Fail(name, "is %s: want an object", v.Kind)
		return
	}
	inner := MembersOf(v)
	read(inner)
	if p, ok := inner.Done().(*wire.Problem); ok && f.Problem == nil { //nolint:errorlint // Done wraps nothing
		f.Problem = problem.Invalid(name+"."+p.Field, "%s: %s", name, p.Detail)
		f.Problem.Subcode = p.Subcode
	}
}

func (f *Members) parent() (p lease.Parent) {
	if v, ok := f.Take(Parent); ok {
		f.nested(Parent, v, func(inner *Members) { p.ID, p.Epoch = inner.LeaseID(ID), inner.Epoch() })
	}
	return p
}

func (f *Members) onClose() lease.OnClose {
	grace, leaves := f.integer("leave_on_close_ms", 0, uint64(wire.MaxCloseGrace.Milliseconds()))
	return lease.OnClose{Leaves: leaves, GraceMS: uint32(grace)}
}

// Grants takes the members of a wire.Registrations.
func (f *Members) Grants(limits backend.Limits) []registry.Grant {
	parent := f.parent()
	v, ok := f.TakeKind("leases", codec.List)
	f.Require("leases", ok)
	if len(v.List) == 0 || len(v.List) > wire.MaxRegistrations {
		f.Fail("leases", "%d leases: want 1 to %d, and send more in further requests", len(v.List), wire.MaxRegistrations)
		return nil
	}
	grants, seen := make([]registry.Grant, len(v.List)), make(map[string]bool, len(v.List))
	for i, item := range v.List {
		f.nested(fmt.Sprintf("leases[%d]", i), item, func(inner *Members) {
			id := inner.LeaseID(ID)
			if seen[id] {
				inner.Fail(ID, "%s is in the batch twice", problem.Quote(id))
			}
			grants[i] = *inner.grantUnder(parent, limits)
			grants[i].ID, seen[id] = id, true
		})
	}
	return grants
}

// Rooms takes the rooms of a join. Each is a body of its own, so that a bad one fails alone.
func (f *Members) Rooms() (rooms []*Members) {
	v, _ := f.TakeKind("rooms", codec.List)
	if len(v.List) > wire.MaxJoinRooms {
		f.Fail("rooms", "%d rooms: at most %d, so join the others with register", len(v.List), wire.MaxJoinRooms)
		return nil
	}
	for _, item := range v.List {
		rooms = append(rooms, MembersOf(item))
	}
	return rooms
}

// Membership takes the members of one of Rooms. The device has no epoch yet by which a check could
// look up its owner, so the grant names that owner.
func (f *Members) Membership(device *registry.Grant, limits backend.Limits) *registry.Grant {
	c := f.grantUnder(lease.Parent{ID: device.ID, Epoch: wire.Unknown}, limits)
	suffix, _ := f.Text("suffix", func(suffix string) string { return IsID(device.ID + suffix) })
	f.Require("suffix", suffix != "")
	c.NS, c.ID, c.IfAbsent, c.Spec.Owner = device.NS, device.ID+suffix, true, cmp.Or(c.Spec.Owner, device.Spec.Owner)
	return c
}

// metaMerge takes the member merge_meta, in which null removes a key.
func (f *Members) metaMerge() *lease.MetaMerge {
	const name = "merge_meta"
	v, ok := f.TakeKind(name, codec.Object)
	if !ok {
		return nil
	}
	if len(v.Members) > 2*wire.MaxMetaPairs {
		f.Fail(name, "%d keys: at most %d", len(v.Members), 2*wire.MaxMetaPairs)
		return nil
	}
	merge := new(lease.MetaMerge)
	for _, m := range v.Members {
		if m.Value.Kind == codec.Null {
			merge.Remove, m.Value.Kind = append(merge.Remove, m.Name), codec.Text
		} else {
			merge.Set = append(merge.Set, lease.Pair{Key: m.Name, Value: m.Value.Text})
		}
		if complaint := metaComplaint(m); complaint != "" {
			f.Fail(name, "%q: %s", m.Name, complaint)
		}
	}
	return merge
}

// Lookup takes the members of a wire.Lookup.
func (f *Members) Lookup() wire.Lookup {
	owners, _ := f.TakeKind("owners", codec.List)
	ids, _ := f.TakeKind("ids", codec.List)
	if n := len(owners.List) + len(ids.List); n > wire.MaxNames {
		f.Fail("owners", "%d owners and ids: at most %d, so split them over several requests", n, wire.MaxNames)
		return wire.Lookup{}
	}
	return wire.Lookup{Owners: f.appendTexts(nil, "owners", owners.List, IsOwner), IDs: f.appendTexts(nil, "ids", ids.List, IsID)}
}

// ListQuery takes the members of a session's request for a list. Its cursor is an id.
func (f *Members) ListQuery(ns string) query.Query {
	q := query.Query{NS: ns, Limit: wire.DefaultLimit}
	q.Service, _ = f.Text(Service, IsService)
	q.Prefix, _ = f.Text(Prefix, IsPrefix)
	q.Owner, _ = f.Text(Owner, IsOwner)
	q.Parent, _ = f.Text(Parent, IsID)
	q.After, _ = f.Text(Cursor, IsPrefix)
	if v := f.Peek(Tag); v != nil && v.Kind == codec.Text { // one tag stands for a list of it
		*v = codec.Value{Kind: codec.List, List: []codec.Value{*v}}
	}
	q.Tags, _ = f.tags(Tag)
	if limit, ok := f.integer(Limit, 1, wire.MaxLimit); ok {
		q.Limit = int(limit)
	}
	return q
}
