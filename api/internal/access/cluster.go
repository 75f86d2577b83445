package access

import "github.com/rollcall/rollcall/api/wire"

// OwnsCluster reports whether the cluster's own incidents are the caller's business: it has no token, or one without
// bindings. Other callers see that such an incident exists, but cannot silence it, dismiss it or read its details.
func (c Caller) OwnsCluster() bool { return c.Token == nil || !c.HasTicket() && !c.Token.IsBound() }

// ReadsCluster reports whether the caller may learn about the nodes.
func (c Caller) ReadsCluster() bool {
	return c.Token == nil || !c.HasTicket() && c.Token.grants(PermissionReadCluster)
}

// ForbidCluster refuses a caller for whom OwnsCluster is false. why continues a sentence about its token.
func (g *Guard) ForbidCluster(who Caller, name, why string) error {
	return g.forbid(who, PermissionManageIncidents, wire.DefaultNS, name, denial{text: "is bound to a part of the cluster, and " + why})
}
