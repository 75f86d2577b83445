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
)

// RequireRules refuses a request for a field that needs a higher rules level than the cluster has.
func (s *Service) RequireRules(ctx context.Context, level uint32, field string) error {
	reached, err := s.ReachedRules(ctx, level)
	if err == nil && !reached {
		return problem.RulesTooOld(field, "%s needs rules level %d, which the cluster reaches about 10 s after every node runs a version that knows it: "+
			"upgrade or remove the older nodes (see rollcall cluster status)", field, level)
	}
	return err
}

// admitGrant checks a registration that is known to be valid.
func (s *Service) admitGrant(ctx context.Context, who access.Caller, c *registry.Grant) error {
	if err := s.Access.AuthorizeGrant(ctx, who, c); err != nil {
		return err
	}
	if who.HasTicket() {
		if err := s.limitTicketGrant(c); err != nil {
			return err
		}
	}
	if err := s.admitPerson(ctx, who, c); err != nil {
		return err
	}
	if c.Continues != 0 && !s.followsRules(registry.DrainRules) {
		c.Continues = 0 // the end record does not know of a drain either
	}
	switch {
	case c.Spec.Check.Critical:
		return s.RequireRules(ctx, registry.DrainRules, params.Check)
	case c.Spec.IsChild():
		return s.RequireRules(ctx, registry.PresenceRules, params.Parent)
	case c.Spec.Owner != "":
		return s.RequireRules(ctx, registry.PresenceRules, params.Owner)
	case c.Spec.OnClose.Leaves:
		return s.RequireRules(ctx, registry.PresenceRules, "leave_on_close_ms")
	}
	return s.admitID(ctx, c.ID)
}

// admitID keeps an id out of the registry while an older node would refuse its heartbeats, and
// the cursor of a list that stops at it.
func (s *Service) admitID(ctx context.Context, id string) error {
	if !params.IsWideID(id) {
		return nil
	}
	err := s.RequireRules(ctx, registry.PresenceRules, params.ID)
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Field == params.ID {
		p.Detail = problem.Quote(id) + " has one of + | = ' #, and such an " + p.Detail
	}
	return err
}

// refusedGrant returns the problem for a Grant that this node has applied, or nil. A parent that
// has ended is reported as its heartbeat would be.
func (s *Service) refusedGrant(c *registry.Grant, result *registry.Result) error {
	if result.Code != registry.NoParent {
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
	if err := s.RequireRules(ctx, registry.PresenceRules, "leases"); err != nil {
		return wire.Registered{}, err
	}
	for i := range grants {
		c := &grants[i]
		c.NS, c.Key, c.IfAbsent = l.NS, l.Key, l.OnlyAbsent
		if err := s.admitGrant(ctx, l.Who, c); err != nil {
			return wire.Registered{}, err
		}
		if c.ID == c.Spec.Parent.ID {
			return wire.Registered{}, s.refusedGrant(c, &registry.Result{Code: registry.BadParent})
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
		if outcome.Code == registry.NoParent || outcome.Code == registry.BadParent {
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
	if outcome.Code != registry.OK && outcome.Code != registry.Duplicate {
		code := problem.BeatCode(outcome.Code)
		s.Metrics.CountRefusal(problem.Cause(code))
		return wire.RegisteredLease{ID: c.ID, Code: code}
	}
	s.Access.AuditGrant(who, c, &registry.Result{Code: outcome.Code, Lease: &registry.Lease{Epoch: outcome.Current}, ReplacedEpoch: s.replacedBy(outcome.Current, c)}, nil)
	return wire.RegisteredLease{ID: c.ID, Epoch: outcome.Current, TTLMS: int64(outcome.TTL)}
}

// replacedBy returns the epoch that a grant of a batch took over, or 0.
func (s *Service) replacedBy(epoch uint64, c *registry.Grant) (replaced uint64) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if ended, ok := r.Certificate(c.NS, c.ID); ok && ended.Revision == epoch {
			replaced = ended.Epoch
		}
	})
	return replaced
}

// Lookup returns the presence of owners and the live leases of ids.
func (s *Service) Lookup(ns string, asked wire.Lookup, replica *registry.Replica, mono time.Duration) wire.Found {
	found := wire.Found{Owners: make([]wire.Presence, len(asked.Owners)), Leases: []wire.Lease{}, Revision: replica.Revision()}
	for i, owner := range asked.Owners {
		found.Owners[i] = render.Presence(owner, replica.Presence(ns, owner))
	}
	shown := make(map[string]bool) // else a short request could ask for one large lease a thousand times
	for _, id := range asked.IDs {
		if l, alive := replica.Lease(ns, id); alive && !shown[id] {
			shown[id] = true
			found.Leases = append(found.Leases, s.ShowLive(&l, replica, mono))
		}
	}
	return found
}
