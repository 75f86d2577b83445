package ops

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

// admitPerson checks the parts of a registration that only a lease with an owner may have.
func (s *Service) admitPerson(ctx context.Context, who access.Caller, c *registry.Grant) error {
	spec := &c.Spec
	if err := s.admitProfile(who, c); err != nil {
		return err
	}
	setsStatus := c.Choice != nil || spec.Person.Idle
	if isRoom := spec.Service != "" && params.IsName(spec.Service) != ""; spec.Owner == "" && (isRoom || setsStatus) {
		switch lacks, err := s.lacksOwner(ctx, c.NS, spec.Parent.ID, spec.Parent.Epoch); {
		case err != nil:
			return err
		case lacks && isRoom:
			return problem.Invalid(params.Service, "service: %s, unless the lease has an owner", params.IsName(spec.Service))
		case lacks:
			return needsOwner()
		}
	}
	// A new device changes the status of an owner who is away, so it is charged like a choice.
	if setsStatus || who.HasTicket() && !spec.IsChild() && s.presenceOf(c.NS, spec.Owner).Status == lease.StatusAway {
		return s.admitStatus(who)
	}
	return nil
}

// admitProfile charges a registration for the events of a new profile, one for each lease of its owner.
func (s *Service) admitProfile(who access.Caller, c *registry.Grant) error {
	person := &c.Spec.Person
	if person.Stamp == (lease.ProfileStamp{}) {
		return nil
	}

	var leases int
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if r.Presence().HasOlderProfile(c.NS, c.Spec.Owner, person) {
			leases = r.Presence().OwnerLeases(c.NS, c.Spec.Owner)
		}
	})
	if leases == 0 {
		return nil
	}
	return s.Access.ChargeProfile(who, leases)
}

// admitPersonPatch checks a patch that sets choice, idle or written.
func (s *Service) admitPersonPatch(ctx context.Context, who access.Caller, p *registry.Patch) error {
	if p.Person.Choice == nil && p.Person.Idle == nil {
		return nil
	}
	switch lacks, err := s.lacksOwner(ctx, p.NS, p.ID, p.Epoch); {
	case err != nil:
		return err
	case lacks:
		return needsOwner()
	}
	return s.admitStatus(who)
}

func needsOwner() error {
	return problem.Invalid(params.Owner, "choice and idle describe a person: register the lease with an owner")
}

// admitStatus charges a ticket for the events of a new status, one for each lease of its owner.
func (s *Service) admitStatus(who access.Caller) error {
	t := who.DescribeTicket()
	if t == nil {
		return nil
	}

	var leases int
	s.Node.View(func(r *registry.Replica, _ time.Duration) { leases = r.Presence().OwnerLeases(t.NS, t.Owner) })
	return s.Access.ChargeEvents(who, leases)
}

// lacksOwner reports whether an epoch has no owner. That is true of 0, and of one that was not granted
// yet. It is false of one that has ended, for which the command itself has the better refusal.
func (s *Service) lacksOwner(ctx context.Context, ns, id string, epoch uint64) (lacks bool, err error) {
	if has, _ := s.Revisions(); epoch > has {
		err = s.AwaitConsistency(ctx, backend.Linearizable)
	}
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		l, _ := r.Leases().Get(ns, id)
		lacks = epoch > r.Revision() || l.Epoch == epoch && l.Spec.Owner == ""
	})
	return lacks, err
}

func (s *Service) presenceOf(ns, owner string) (p presence.Presence) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) { p = r.Presence().Of(ns, owner) })
	return p
}

// endIfBanned ends new leases of a ticket if a ban was committed while their grant was on its way.
func (s *Service) endIfBanned(ctx context.Context, who access.Caller, epochs ...uint64) {
	if s.Access.HasBans(who) {
		_ = s.EndMemberships(context.WithoutCancel(ctx), s.LapsedMemberships(who, epochs...)) // else their next renewal does
	}
}
