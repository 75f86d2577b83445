package ops

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// Join registers a device and its memberships with one command. Each room has its own outcome.
// refuse records the refusal of a room.
func (s *Service) Join(ctx context.Context, l *Registration, f *params.Members, refuse func(error) wire.Code) (wire.Joined, error) {
	rooms, cmd := f.Rooms(), &registry.Join{Device: *f.Grant(s.limitsFor(l.Who))}
	device := &cmd.Device
	f.Require(params.Owner, device.Spec.Owner != "" || l.Who.HasTicket())
	if device.Spec.IsChild() {
		f.Fail(params.Parent, "a device has none: join further rooms with register")
	}
	if _, err := s.admitRegistration(ctx, l, f, device, params.LockRequest{}); err != nil {
		return wire.Joined{}, err
	}
	outcomes := make([]wire.RegisteredLease, len(rooms))
	var places []int // in outcomes, of each grant in cmd.Rooms
	for i, room := range rooms {
		c := room.Membership(device, s.limitsFor(l.Who))
		if err := s.admitMembership(ctx, l.Who, room, c); err != nil {
			outcomes[i] = wire.RegisteredLease{ID: c.ID, Code: refuse(err)}
		} else {
			s.completeProxyGrant(l.From, c)
			cmd.Rooms.Grants, places = append(cmd.Rooms.Grants, *c), append(places, i)
		}
	}
	result, err := s.commitGrant(ctx, l, device, cmd)
	if err != nil {
		return wire.Joined{}, err
	}
	for i, outcome := range result.Beats {
		outcomes[places[i]] = s.recordOutcome(l.Who, &cmd.Rooms.Grants[i], outcome)
	}
	if result.Code == core.Duplicate {
		outcomes = s.membershipsOf(ctx, l.Who, result.Lease)
	}
	joined := wire.Joined{Grant: render.Grant(&result), Rooms: outcomes}
	if slices.ContainsFunc(cmd.Rooms.Grants, func(c registry.Grant) bool { return c.Written != nil }) {
		joined.WrittenMS = result.Lease.GrantedAt
	}
	for _, room := range outcomes {
		joined.Revision = max(joined.Revision, room.Epoch) // an epoch is the revision of its grant
	}
	return joined, nil
}

// admitMembership checks and charges a room like a request of its own.
func (s *Service) admitMembership(ctx context.Context, who access.Caller, f *params.Members, c *registry.Grant) error {
	if err := s.Access.Authorize(who, access.OpRegister, c.NS, c.ID); err != nil {
		return err
	}
	if err := f.Done(); err != nil {
		return err
	}
	return s.admitGrant(ctx, who, c)
}

// membershipsOf returns the children of a device that the caller could have registered.
func (s *Service) membershipsOf(ctx context.Context, who access.Caller, device *lease.Lease) []wire.RegisteredLease {
	var children []lease.Lease
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		for l := range r.Leases().Children(device.Epoch) {
			if children = append(children, l); len(children) == wire.MaxJoinRooms {
				break
			}
		}
	})
	found := []wire.RegisteredLease{}
	for _, l := range children {
		if l.NS == device.NS && s.Access.AuthorizeGrant(ctx, who, &registry.Grant{NS: l.NS, ID: l.ID, Spec: l.Spec}) == nil {
			found = append(found, wire.RegisteredLease{ID: l.ID, Epoch: l.Epoch, TTLMS: int64(l.TTL)})
		}
	}
	return found
}
