package rest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// Bans serves the routes of kicks and bans.
type Bans struct{ *ops.Service }

// PostBan kicks or bans an owner.
func (s *Bans) PostBan(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	c := &registry.PutBan{Ban: f.Ban(time.Now().UnixMilli())}
	return s.commit(ctx, r, c, "ban", cmp.Or(f.Done(), s.checkNamespace(r)))
}

// checkNamespace refuses a ban in the default namespace if the caller's tickets are all elsewhere. It
// would look successful, and affect nobody.
func (s *Bans) checkNamespace(r *exchange.Request) (err error) {
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		if r.NS != wire.DefaultNS || len(replica.Policy().TicketKeys(r.NS)) > 0 {
			return
		}
		for _, k := range replica.Policy().AllTicketKeys() {
			if r.Caller.CoversNamespace(k.NS) {
				err = problem.Invalid(params.NS, "namespace default has no ticket key: name the tickets' namespace, as with --ns %[1]s (in the API, ns=%[1]s)", k.NS)
				return
			}
		}
	})
	return err
}

// DeleteBan lifts a ban. The tickets from before it stay refused.
func (s *Bans) DeleteBan(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	c := &registry.PutBan{Lift: true}
	c.Ban.Owner, c.Ban.Room = r.Query.Text(params.Owner, params.IsOwner), r.Query.Text(params.Room, params.IsRoom)
	if c.Ban.Owner == "" {
		r.Query.Fail(params.Owner, "owner: is missing")
	}
	if c.Ban.Room == "" && r.Query.Values.Has(params.Room) {
		r.Query.Fail(params.Room, "room: is empty: for the ban from the namespace, leave it out")
	}
	return s.commit(ctx, r, c, "unban", r.Query.Err())
}

// commit commits a command, unless the request is invalid, and responds with the stored ban.
func (s *Bans) commit(ctx context.Context, r *exchange.Request, c *registry.PutBan, action string, invalid error) (exchange.Response, error) {
	if err := cmp.Or(s.Access.AuthorizeNamespace(r.Caller, access.PermissionBan, r.NS), invalid); err != nil {
		return exchange.Response{}, err
	}
	c.Ban.NS, c.By = r.NS, r.Caller.TokenID()
	result, err := s.Commit(ctx, c)
	switch {
	case err != nil:
	case result.Code == core.NotFound:
		err = wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("namespace %s has no ban with the owner %q and the room %q", r.NS, c.Ban.Owner, c.Ban.Room))
	case result.Code == core.OverQuota:
		err = wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("an owner has at most %d bans and kicks, a namespace %d and a cluster %d: "+
			"lift the bans that are not needed; like kicks, they count for another hour", policy.MaxOwnerBans, policy.MaxNamespaceBans, policy.MaxBans))
	default:
		err = problem.OfResult(&result, r.NS, c.Ban.Owner, 0)
	}
	var stored policy.Ban
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { stored, _ = replica.Policy().Ban(c.Ban.BanKey) })
	r.Audit(action, err, "ns", r.NS, "subject", c.Ban.Owner, "room", c.Ban.Room)
	return exchange.OK(access.ShowBan(&stored)), err
}

// GetBans lists the bans and recent kicks of a namespace, or of one owner.
func (s *Bans) GetBans(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	owner := r.Query.Text(params.Owner, params.IsOwner)
	asked := params.ListKey("bans").With(r.NS, owner)
	limit, cursor := r.Query.Limit(), r.Query.Cursor(asked)
	if err := cmp.Or(s.Access.AuthorizeNamespace(r.Caller, access.PermissionBan, r.NS), r.Query.Err()); err != nil {
		return exchange.Response{}, err
	}
	from, page := policy.BanKey{NS: r.NS}, wire.Bans{Bans: []wire.Ban{}}
	from.Owner, from.Room, _ = strings.Cut(cmp.Or(cursor.After, owner), "\n")
	r.View(func(replica *registry.Replica, _ time.Duration) {
		for b := range replica.Policy().BansFrom(from) {
			if b.NS != r.NS || b.Owner != cmp.Or(owner, b.Owner) {
				return
			}
			if len(page.Bans) == limit {
				page.NextCursor = params.PageCursor{After: b.Owner + "\n" + b.Room}.Encode(asked)
				return
			}
			page.Bans = append(page.Bans, access.ShowBan(&b))
		}
	})
	return exchange.OK(page), nil
}
