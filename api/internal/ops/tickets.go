package ops

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// ticketTTL returns the longest TTL of a ticket's leases. It bounds how long a membership outlasts
// the ticket of a client that has disconnected.
func (s *Service) ticketTTL() time.Duration { return max(wire.MaxTicketTTL, s.Limits.MinTTL) }

// limitsFor returns the limits by which a caller's registrations are read.
func (s *Service) limitsFor(who access.Caller) backend.Limits {
	l := s.Limits
	if who.HasTicket() {
		l.DefaultTTL = min(l.DefaultTTL, s.ticketTTL())
	}
	return l
}

// limitTicketGrant applies the limits of tickets to a registration that the ticket allows.
func (s *Service) limitTicketGrant(who access.Caller, c *registry.Grant) error {
	if c.Spec.Address != "" || c.Spec.Port != 0 {
		return s.refuseAddress(who, access.PermissionRegister)
	}
	if most := s.ticketTTL().Milliseconds(); int64(c.TTL) > most {
		return problem.Invalid("ttl_ms", "ttl_ms: a ticket registers leases for at most %d ms", most)
	}
	// The event of a takeover goes to the watches of both services, and would show each to the other.
	if service, alive := s.serviceOf(c.NS, c.ID); alive && service != c.Spec.Service && !c.IfAbsent {
		return problem.Invalid("service", "service: %s is alive in another service: leave it first, or use a new id", problem.Quote(c.ID))
	}
	c.OwnerLimit = uint32(max(0, s.Limits.OwnerLeases))
	return nil
}

func (s *Service) refuseAddress(who access.Caller, permission string) error {
	return s.Access.RefuseTicket(who, permission, "an address or a port")
}

// admitRoomMessage refuses a ticket's message to a room while the cluster would also copy it to the
// instances of a service of that name.
func (s *Service) admitRoomMessage(ctx context.Context, who access.Caller, ns, room string) error {
	if !who.HasTicket() || room == "" {
		return nil
	}

	var isSafe bool
	s.Node.View(func(r *registry.Replica, _ time.Duration) { isSafe = r.Presence().HasOnlyRoom(ns, room) })
	if isSafe {
		return nil
	}
	return s.RequireRules(ctx, core.RoomRules, "service")
}

func (s *Service) serviceOf(ns, id string) (service string, alive bool) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		var l lease.Lease
		l, alive = r.Leases().Get(ns, id)
		service = l.Spec.Service
	})
	return service, alive
}

// authorizeMember refuses a request of a ticket for a lease whose service it may not join.
func (s *Service) authorizeMember(who access.Caller, ns, id string) error {
	if !who.HasTicket() {
		return nil
	}
	service, _ := s.serviceOf(ns, id)
	return s.Access.AuthorizeJoin(who, access.PermissionRenew, id, service)
}

// admitTicketPatch checks a patch against the caller's ticket, if it has one.
func (s *Service) admitTicketPatch(ctx context.Context, who access.Caller, p *registry.Patch) error {
	if !who.HasTicket() {
		return nil
	}
	if p.Address != nil && *p.Address != "" || p.Port != nil && *p.Port != 0 {
		return s.refuseAddress(who, access.PermissionRenew)
	}
	if has, _ := s.Revisions(); p.Epoch > has {
		if err := s.AwaitConsistency(ctx, backend.Linearizable); err != nil {
			return err
		}
	}
	var (
		l      lease.Lease
		unborn error
	)
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if l, _ = r.Leases().Get(p.NS, p.ID); p.Epoch > r.Revision() { // it could be granted before the patch is applied
			unborn = problem.OfResult(new(r.WhyNotLive(p.NS, p.ID, p.Epoch)), p.NS, p.ID, p.Epoch)
		}
	})
	if err := s.Access.AuthorizeJoin(who, access.PermissionRenew, p.ID, l.Spec.Service); err != nil {
		return err
	}
	if err := s.Access.AuthorizeOwnID(who, access.PermissionRenew, p.ID); err != nil { // the replica may have caught up since the first check
		return err
	}
	return unborn
}

// AdmitRenewal checks a heartbeat against the caller's services or ticket. It returns the leaves
// that EndMemberships must commit before the lease may be renewed: those of the children that the
// ticket does not allow. So a membership cannot move to a narrower ticket with its device.
func (s *Service) AdmitRenewal(who access.Caller, ns, id string, epoch uint64) ([]registry.Command, error) {
	if !who.HasTicket() {
		_, err := s.Access.AuthorizeRenewal(who, ns, id, epoch)
		return nil, err
	}
	if err := s.authorizeMember(who, ns, id); err != nil {
		return nil, err
	}
	return s.LapsedMemberships(who, epoch), nil
}

// LapsedMemberships returns a leave for each of these leases and their children that is personal and in the id
// space of the caller's ticket, and whose service the ticket may not join. Those with an older profile
// than the ticket's get a patch, if the owner's rate allows it.
func (s *Service) LapsedMemberships(who access.Caller, epochs ...uint64) (leaves []registry.Command) {
	var patches []registry.Command
	var events int // of the patches, whose profile also reaches the owner's other tabs
	check := func(l *lease.Lease) {
		switch {
		case !who.OwnsID(l.NS, l.ID), !who.SeesLease(l):
		case !who.MayJoin(l.Spec.Service):
			leaves = append(leaves, &registry.Leave{NS: l.NS, ID: l.ID, Epoch: l.Epoch})
		default:
			if patch := profilePatch(who, l); patch != nil {
				patches = append(patches, patch)
			}
		}
	}
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		for _, epoch := range epochs {
			ns, id, lives := r.Leases().Holder(epoch)
			if !lives || !who.OwnsID(ns, id) {
				continue
			}
			l, _ := r.Leases().Get(ns, id)
			events = r.Presence().OwnerLeases(ns, l.Spec.Owner)
			check(&l)
			for child := range r.Leases().Children(epoch) {
				check(&child)
			}
		}
	})
	if len(patches) > 0 && s.Access.ChargeEvents(who, max(events, len(patches))) == nil {
		return append(leaves, patches...)
	}
	return leaves
}

// profilePatch returns the patch that gives a lease the profile of the caller's ticket, or nil if the
// lease has that profile or a newer one.
func profilePatch(who access.Caller, l *lease.Lease) *registry.Patch {
	profile, stamp := who.Profile()
	if has := &l.Spec.Person; has.Profile == profile || profile != "" && !stamp.After(has.Stamp) || !l.ByTicket() {
		return nil
	}

	person := &registry.PersonPatch{Profile: new(profile), Stamp: stamp}
	return &registry.Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Person: person}
}

// leavesPerCommand bounds the work of one command of EndMemberships.
const leavesPerCommand = 200

// EndMemberships commits the commands that AdmitRenewal or LapsedMemberships returned.
func (s *Service) EndMemberships(ctx context.Context, leaves []registry.Command) error {
	if len(leaves) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	for some := range slices.Chunk(leaves, leavesPerCommand) {
		if _, err := s.Commit(ctx, &registry.Txn{Then: some}); err != nil {
			return err
		}
	}
	return nil
}
