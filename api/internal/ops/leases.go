package ops

import (
	"context"
	"net/netip"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/presence"
)

// madeIDs is the UUID namespace of ids that follow from an Idempotency-Key.
var madeIDs = uuid.MustParse("3f1cf4a8-7c0e-4d52-9a63-0d5b7f6f2b11")

// MakeID makes an id: from an Idempotency-Key, so that a repeated request means
// the same lease, or at random.
func MakeID(ns, key string) string {
	if key == "" {
		return uuid.NewString()
	}
	return uuid.NewSHA1(madeIDs, []byte(ns+"\x00"+key)).String()
}

// Registration is the part of a registration that each transport has in a place of its
// own: in the path and the headers of a request, or among the members of a frame.
type Registration struct {
	Who        access.Caller
	From       netip.Addr // the origin.Source of the request
	NS, ID     string
	Key        string // the Idempotency-Key
	MadeID     bool   // the client named no id; a contender's id gets the name of its lock as a prefix
	OnlyAbsent bool   // an id that is alive is not taken over
	// Step lets the grant of RegisterLease or Join wait for others; see backend.CommitOptions.
	Step time.Duration
	// Admit is asked once the registration is known to be valid; nil admits it.
	Admit func() error
}

// RegisterLease registers a lease as f, a wire.Registration, describes it. created
// is true when the id was not alive before.
func (s *Service) RegisterLease(ctx context.Context, l *Registration, f *params.Members) (grant wire.Grant, created bool, err error) {
	cmd, lock := f.Grant(s.limitsFor(l.Who)), f.Lock()
	proposed, err := s.admitRegistration(ctx, l, f, cmd, lock)
	if err != nil {
		return grant, false, err
	}
	result, err := s.commitGrant(ctx, l, cmd, proposed)
	if err != nil {
		return grant, false, err
	}
	if grant = render.Grant(&result); lock.Name != "" {
		grant.LockState, err = s.lockStateOf(result.Lease)
	}
	if cmd.Written != nil {
		grant.WrittenMS = result.Lease.GrantedAt
	}
	return grant, result.Created && result.Code == core.OK, err
}

// admitRegistration completes and checks the grant that was read from f, and returns the command for it.
func (s *Service) admitRegistration(ctx context.Context, l *Registration, f *params.Members, cmd *registry.Grant, lock params.LockRequest) (proposed registry.Command, err error) {
	if err := f.Done(); err != nil {
		return nil, err
	}
	if l.Admit != nil {
		if err := l.Admit(); err != nil {
			return nil, err
		}
	}
	if lock.Name != "" && l.Who.HasTicket() {
		return nil, s.Access.RefuseTicket(l.Who, access.PermissionRegister, "locks")
	}
	if lock.Name != "" && l.Who.IsDevice() {
		return nil, s.Access.RefuseDevice(l.Who, access.PermissionRegister, l.NS, "locks")
	}
	if l.MadeID && lock.Name != "" {
		l.ID = lock.Name + ":" + l.ID
	} else if l.MadeID {
		l.ID = l.Who.IDPrefix() + l.ID
	}
	cmd.NS, cmd.ID, cmd.Key, cmd.IfAbsent = l.NS, l.ID, l.Key, l.OnlyAbsent
	if err := s.admitGrant(ctx, l.Who, cmd); err != nil {
		return nil, err
	}
	s.completeGrant(l.From, cmd)

	proposed = cmd
	if lock.Name != "" {
		if proposed, err = contend(cmd, lock); err != nil {
			return nil, err
		}
	}
	return proposed, s.Access.AuthorizeTakeovers(ctx, l.Who, *cmd)
}

// commitGrant commits a command whose result is that of a grant, and returns its refusal as an error.
func (s *Service) commitGrant(ctx context.Context, l *Registration, cmd *registry.Grant, proposed registry.Command) (registry.Result, error) {
	result, err := s.commitWith(ctx, proposed, backend.CommitOptions{Step: l.Step})
	s.Access.AuditGrant(l.Who, cmd, &result, err)
	if err != nil {
		return result, err
	}
	if err := s.refusedGrant(cmd, &result); err != nil {
		return result, err
	}
	s.endIfBanned(ctx, l.Who, result.Lease.Epoch)
	s.RTTs.Forget(result.ReplacedEpoch)
	return result, nil
}

// Updated is the response to a patch.
type Updated struct {
	wire.Lease
	WrittenMS int64 `json:"written_ms,omitempty"` // as in wire.Grant
}

// UpdateLease changes what f, a wire.Patch, names.
func (s *Service) UpdateLease(ctx context.Context, who access.Caller, from netip.Addr, ns, id string, f *params.Members) (Updated, error) {
	patch := f.Patch(ns, id)
	if err := f.Done(); err != nil {
		return Updated{}, err
	}
	if err := s.Access.AuthorizePatch(who, patch); err != nil {
		return Updated{}, err
	}
	if err := s.admitTicketPatch(ctx, who, patch); err != nil {
		return Updated{}, err
	}
	if err := s.Access.AuthorizeEpoch(ctx, who, access.PermissionRenew, ns, id, patch.Epoch); err != nil {
		return Updated{}, err
	}
	if patch.Person != nil {
		if err := s.admitPersonPatch(ctx, who, patch); err != nil {
			return Updated{}, err
		}
	}
	if err := s.completePatch(ctx, from, patch); err != nil {
		return Updated{}, err
	}
	asked := *patch
	if err := s.admitDrain(ctx, patch); err != nil {
		return Updated{}, err
	}
	result, err := s.CommitFor(ctx, patch, ns, id, patch.Epoch)
	s.Access.AuditPatch(who, &asked, &result, err)
	if err != nil {
		return Updated{}, err
	}
	shown := Updated{Lease: render.Lease(result.Lease, result.RemainingMS, s.RTTs.Of(result.Lease.Epoch))}
	if patch.Person != nil && patch.Person.Written != nil {
		shown.WrittenMS = presence.WrittenAt(result.Lease)
	}
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		shown.Flapping = replica.History().Flapping(ns, id, replica.ClusterNow(mono))
	})
	return shown, nil
}

// LeaveLease ends the lease with an epoch.
func (s *Service) LeaveLease(ctx context.Context, who access.Caller, leave registry.Leave) (*wire.Certificate, error) {
	if err := s.Access.AuthorizeEpoch(ctx, who, access.PermissionLeave, leave.NS, leave.ID, leave.Epoch); err != nil {
		return nil, err
	}
	ended, err := s.endLease(ctx, &leave, leave.NS, leave.ID, leave.Epoch)
	s.Access.AuditLease(who, "leave", leave.NS, leave.ID, leave.Epoch, err)
	return ended, err
}

// EvictLease ends a lease for an operator, whichever epoch lives.
func (s *Service) EvictLease(ctx context.Context, who access.Caller, ns, id string) (*wire.Certificate, error) {
	if err := s.Access.AuthorizeEviction(ctx, who, ns, id); err != nil {
		return nil, err
	}
	cmd := &registry.Evict{NS: ns, ID: id}
	if who.Token != nil {
		cmd.By = who.Token.ID
	}
	return s.endLease(ctx, cmd, ns, id, 0)
}

func (s *Service) endLease(ctx context.Context, cmd registry.Command, ns, id string, epoch uint64) (*wire.Certificate, error) {
	result, err := s.CommitFor(ctx, cmd, ns, id, epoch)
	if err != nil {
		return nil, err
	}
	s.RTTs.Forget(result.EndRecord.Epoch)
	return render.Certificate(result.EndRecord), nil
}
