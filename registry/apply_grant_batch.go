package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// GrantBatch applies several grants, each with its own outcome. Result.Beats has one element for
// each: the Code of the Grant and, with OK and Duplicate, the TTL and in Current the epoch.
type GrantBatch struct{ Grants []Grant }

func (c *GrantBatch) rules() uint32 {
	level := uint32(core.PresenceRules)
	for i := range c.Grants {
		level = max(level, c.Grants[i].rules())
	}
	return level
}

func (*GrantBatch) effect() effect { return growsState }

func (c *GrantBatch) size() int {
	n := commandOverhead
	for i := range c.Grants {
		n += c.Grants[i].size()
	}
	return n
}

func (c *GrantBatch) encode(dst []byte) []byte {
	dst = kindGrantBatch.append(dst)
	return c.appendGrants(dst)
}

func (c *GrantBatch) appendGrants(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c.Grants)))
	for i := range c.Grants {
		dst = c.Grants[i].encode(dst)
	}
	return dst
}

func (*GrantBatch) decode(r *reader, _ commandKind) Command { return new(r.grantBatch()) }

func (r *reader) grantBatch() GrantBatch {
	const smallestGrant = 11
	return GrantBatch{Grants: record.ReadList(&r.Reader, smallestGrant, r.innerGrant)}
}

func (c *GrantBatch) apply(s *State) Result {
	outcomes := make([]BeatResult, len(c.Grants))
	for i := range c.Grants {
		r := s.grantLease(&c.Grants[i], enforceQuota)
		outcomes[i].Code = r.Code
		if r.Code == core.OK || r.Code == core.Duplicate {
			outcomes[i].TTL = r.Lease.TTL
			outcomes[i].Current = r.Lease.Epoch
		}
	}
	return Result{Revision: s.core.Revision, Beats: outcomes}
}

// Join grants a device and its memberships, which become its children whatever Spec.Parent says.
// The result is that of the device. Only if its code is OK are the memberships applied, and then
// Result.Beats is that of their batch. So a late duplicate cannot bring back a room that was left.
type Join struct {
	Device Grant
	Rooms  GrantBatch
}

func (*Join) rules() uint32  { return core.PeopleRules }
func (*Join) effect() effect { return growsState }
func (c *Join) size() int    { return c.Device.size() + c.Rooms.size() }

func (c *Join) encode(dst []byte) []byte {
	dst = kindJoin.append(dst)
	dst = c.Device.encode(dst)
	return c.Rooms.appendGrants(dst)
}

func (*Join) decode(r *reader, _ commandKind) Command {
	return &Join{
		Device: r.innerGrant(),
		Rooms:  r.grantBatch(),
	}
}

func (c *Join) apply(s *State) Result {
	r := c.Device.apply(s)
	if r.Code != core.OK {
		return r
	}

	rooms := GrantBatch{Grants: slices.Clone(c.Rooms.Grants)}
	for i := range rooms.Grants {
		rooms.Grants[i].Spec.Parent = lease.Parent{ID: r.Lease.ID, Epoch: r.Lease.Epoch}
	}
	if len(rooms.Grants) > 0 {
		r.Beats = rooms.apply(s).Beats
	}
	return r
}
