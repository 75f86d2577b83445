package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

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
	return c.Rooms.appendGrants(c.Device.encode(kindJoin.append(dst)))
}

func (*Join) decode(r *reader, _ commandKind) Command { return &Join{r.innerGrant(), r.grantBatch()} }

func (c *Join) apply(s *State) Result {
	r := c.Device.apply(s)
	if r.Code != core.OK {
		return r
	}
	rooms := GrantBatch{slices.Clone(c.Rooms.Grants)}
	for i := range rooms.Grants {
		rooms.Grants[i].Spec.Parent = lease.Parent{ID: r.Lease.ID, Epoch: r.Lease.Epoch}
	}
	if len(rooms.Grants) > 0 {
		r.Beats = rooms.apply(s).Beats
	}
	return r
}
