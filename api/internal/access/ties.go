package access

import (
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/registry"
)

// AuthorizeGrant refuses a registration whose id, parent or owner is not among the ids of the
// caller's token. The owner counts as an id, because its devices receive its mail.
func (g *Guard) AuthorizeGrant(who Caller, c *registry.Grant) error {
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
	return nil
}
