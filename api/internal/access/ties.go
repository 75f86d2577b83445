package access

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// AuthorizeGrant refuses a registration whose id, parent or owner is not among the ids of the
// caller's token, or whose service is not among its services. The owner counts as an id, because
// its devices receive its mail.
func (g *Guard) AuthorizeGrant(ctx context.Context, who Caller, c *registry.Grant) error {
	if who.Token == nil {
		return nil
	}
	if who.HasTicket() {
		return g.stampGrant(who, c)
	}
	for _, named := range [...]struct{ what, id string }{{"", c.ID}, {"the parent ", c.Spec.Parent.ID}, {"the owner ", c.Spec.Owner}} {
		if named.id != "" && !who.Token.coversID(named.id) {
			return g.forbid(who, PermissionRegister, c.NS, named.id, who.Token.boundToIDs(named.what+problem.Quote(named.id)))
		}
	}
	if err := g.AuthorizeService(who, PermissionRegister, c.NS, c.ID, c.Spec.Service); err != nil {
		return err
	}
	return g.authorizeInheritedOwner(ctx, who, c)
}

// authorizeInheritedOwner checks the owner that a child without one gets from its parent. The owner
// of an epoch never changes.
func (g *Guard) authorizeInheritedOwner(ctx context.Context, who Caller, c *registry.Grant) error {
	if !c.Spec.IsChild() || c.Spec.Owner != "" || who.Token.coversID(AnyID) {
		return nil
	}
	parent, future, err := g.awaitEpoch(ctx, c.NS, c.Spec.Parent.ID, c.Spec.Parent.Epoch)
	if future {
		c.Spec.Parent.Epoch = wire.Unknown // any owner may get that epoch before the grant is applied
	}
	if owner := parent.Spec.Owner; owner != "" && !who.Token.coversID(owner) {
		return g.forbid(who, PermissionRegister, c.NS, owner, who.Token.boundToIDs("the owner "+problem.Quote(owner)+", which a child inherits from its parent"))
	}
	return err
}
