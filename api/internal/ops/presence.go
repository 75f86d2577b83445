package ops

import (
	"context"
	"errors"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// admitGrant checks a registration that is known to be valid.
func (s *Service) admitGrant(ctx context.Context, who access.Caller, c *registry.Grant) error {
	if err := s.Access.AuthorizeGrant(ctx, who, c); err != nil {
		return err
	}
	if who.HasTicket() {
		if err := s.limitTicketGrant(who, c); err != nil {
			return err
		}
	}
	return s.admitPerson(ctx, who, c)
}

// refusedGrant returns the problem for a Grant that this node has applied, or nil. A parent that
// has ended is reported as its heartbeat would be.
func (s *Service) refusedGrant(c *registry.Grant, result *registry.Result) error {
	if result.Code != core.NoParent {
		return s.refusal(result, c.NS, c.ID, 0)
	}
	var why registry.Result
	parent := c.Spec.Parent
	s.Node.View(func(r *registry.Replica, _ time.Duration) { why = r.WhyNotLive(c.NS, parent.ID, parent.Epoch) })
	err := problem.OfResult(&why, c.NS, parent.ID, parent.Epoch)
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		p.Field, p.Detail = params.Parent, "parent: "+p.Detail
	}
	return err
}

// RegisterLeases registers the leases that f, a wire.Registrations, describes. Each has its own
// outcome, but a parent that cannot have children fails the request. l has no id.
func (s *Service) RegisterLeases(ctx context.Context, l *Registration, f *params.Members) (wire.Registered, error) {
	grants := f.Grants(s.limitsFor(l.Who))
	if err := f.Done(); err != nil {
		return wire.Registered{}, err
	}
	if err := s.Access.ChargeOwner(l.Who, access.OpRegister, len(grants)-1); err != nil { // the request has paid for one
		return wire.Registered{}, err
	}
	for i := range grants {
		c := &grants[i]
		c.NS, c.Key, c.IfAbsent = l.NS, l.Key, l.OnlyAbsent
		if err := s.admitGrant(ctx, l.Who, c); err != nil {
			return wire.Registered{}, err
		}
		s.completeProxyGrant(l.From, c)
		if c.ID == c.Spec.Parent.ID {
			return wire.Registered{}, s.refusedGrant(c, &registry.Result{Code: core.BadParent})
		}
	}
	if err := s.Access.AuthorizeTakeovers(ctx, l.Who, grants...); err != nil {
		return wire.Registered{}, err
	}
	result, err := s.Commit(ctx, &registry.GrantBatch{Grants: grants})
	if err != nil {
		for i := range grants { // they may still take over live ids
			s.Access.AuditGrant(l.Who, &grants[i], &result, err)
		}
		return wire.Registered{}, err
	}
	if err := problem.OfResult(&result, l.NS, "", 0); err != nil {
		return wire.Registered{}, err
	}
	done := wire.Registered{Leases: make([]wire.RegisteredLease, len(grants)), Revision: result.Revision}
	var epochs []uint64
	for i, outcome := range result.Beats {
		c := &grants[i]
		if outcome.Code == core.NoParent || outcome.Code == core.BadParent {
			return wire.Registered{}, s.refusedGrant(c, &registry.Result{Code: outcome.Code})
		}
		if done.Leases[i] = s.recordOutcome(l.Who, c, outcome); done.Leases[i].Code == "" {
			epochs = append(epochs, outcome.Current)
		} else {
			done.Rejected++
		}
	}
	s.endIfBanned(ctx, l.Who, epochs...)
	return done, nil
}

// recordOutcome audits a grant of a batch or counts its refusal, and returns what the client is told.
func (s *Service) recordOutcome(who access.Caller, c *registry.Grant, outcome registry.BeatResult) wire.RegisteredLease {
	if outcome.Code != core.OK && outcome.Code != core.Duplicate {
		code := problem.BeatCode(outcome.Code)
		s.Metrics.CountRefusal(problem.Cause(code))
		return wire.RegisteredLease{ID: c.ID, Code: code}
	}
	s.Access.AuditGrant(who, c, &registry.Result{Code: outcome.Code, Lease: &lease.Lease{Epoch: outcome.Current}, ReplacedEpoch: s.replacedBy(outcome.Current, c)}, nil)
	return wire.RegisteredLease{ID: c.ID, Epoch: outcome.Current, TTLMS: int64(outcome.TTL)}
}

// replacedBy returns the epoch that a grant of a batch took over, or 0.
func (s *Service) replacedBy(epoch uint64, c *registry.Grant) (replaced uint64) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if ended, ok := r.History().EndRecord(c.NS, c.ID); ok && ended.Revision == epoch {
			replaced = ended.Epoch
		}
	})
	return replaced
}

// Lookup returns the presence of owners and the live leases of ids.
func (s *Service) Lookup(ns string, asked wire.Lookup, replica *registry.Replica, mono time.Duration) wire.Found {
	found := wire.Found{Owners: make([]wire.Presence, len(asked.Owners)), Leases: []wire.Lease{}, Revision: replica.Revision()}
	for i, owner := range asked.Owners {
		found.Owners[i] = render.Presence(owner, replica.Presence().Of(ns, owner))
	}
	shown := make(map[string]bool) // else a short request could ask for one large lease a thousand times
	for _, id := range asked.IDs {
		if l, alive := replica.Leases().Get(ns, id); alive && !shown[id] {
			shown[id] = true
			found.Leases = append(found.Leases, s.ShowLive(&l, replica, mono))
		}
	}
	return found
}
