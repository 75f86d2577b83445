package api

import (
	"time"

	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/registry"
)

// DefaultTenantShare is the percentage of a pool that one tenant may hold in a multi-tenant
// cluster, unless Limits.TenantShare is set. It refuses only a tenant that has nearly exhausted
// the pool.
const DefaultTenantShare = 90

// Pools of a fixed size. The Node owns the first three, and has at least this capacity.
var (
	sessionWatchPool = tenancy.Pool{Name: "watches of sessions", Size: 65_536}
	readPool         = tenancy.Pool{Name: "reads that wait for a revision or the leader", Size: 65_536}
	writePool        = tenancy.Pool{Name: "bytes of writes in flight", Size: 16 << 20}
	listWaiterPool   = tenancy.Pool{Name: "requests that wait for a list of targets", Size: maxListWaiters}
	listBytesPool    = tenancy.Pool{Name: "bytes of lists of targets in flight", Size: maxSendingListBytes}
	partPool         = tenancy.Pool{Name: "bytes of snapshots", Size: maxPartBytes - maxKeptPartBytes}
)

// writeCost returns what a write of that size takes from writePool. The minimum makes the pool
// stand for the Node's limit of 4,096 commands, too.
func writeCost(size int) int64 { return max(int64(size), writePool.Size/4096) }

// tenant returns the caller's tenant. Callers without a token cannot be told apart, and have none.
func (c caller) tenant() tenancy.Tenant {
	if c.token == nil {
		return tenancy.Tenant{}
	}
	return tenancy.Of(c.token.ID, c.token.Namespaces)
}

// newShares returns the ledger of the server's pools. It may view the replica.
func (s *Server) newShares() *tenancy.Ledger {
	if percent := s.limits.TenantShare; percent != 0 {
		return tenancy.NewLedger(percent, func(tenancy.Tenant) bool { return percent < 100 })
	}
	return tenancy.NewLedger(DefaultTenantShare, s.hasNeighbors)
}

// hasNeighbors reports whether the operator has set the cluster up for other tenants than t: a
// namespace quota is set, and tokens are bound to several namespaces that are not all those of t.
func (s *Server) hasNeighbors(t tenancy.Tenant) (found bool) {
	s.node.View(func(r *registry.Replica, _ time.Duration) {
		hasQuota := s.limits.NamespaceWatches > 0 || r.Quotas() != registry.Quotas{}
		found = hasQuota && r.BoundNamespaces() > max(1, t.Namespaces())
	})
	return found
}

// enterPool takes a place in a pool for a caller, until leavePool.
func (s *Server) enterPool(pool *longLived, who caller) error {
	if err := s.shares.Acquire(who.tenant(), pool.shared(), 1); err != nil {
		return err
	}
	err := pool.enter()
	if err != nil {
		s.shares.Release(who.tenant(), pool.shared(), 1)
	}
	return err
}

func (s *Server) leavePool(pool *longLived, who caller) {
	s.shares.Release(who.tenant(), pool.shared(), 1)
	pool.leave()
}

func (st *longLived) shared() tenancy.Pool {
	return tenancy.Pool{Name: st.kind, Size: int64(st.maxOpen)}
}

// AcquireShare lets another listener of the node apply Limits.TenantShare to a pool of its own,
// which has size places and a plural noun as its name. It takes one place for the tenant of a
// token that Authorize has admitted, until release is called. An error is a *wire.Problem.
func (s *Server) AcquireShare(tokenID, name string, size int) (release func(), err error) {
	var token registry.Token
	if tokenID != "" {
		s.node.View(func(r *registry.Replica, _ time.Duration) { token, _ = r.Token(tokenID) })
	}
	tenant, pool := tenancy.Of(tokenID, token.Namespaces), tenancy.Pool{Name: name, Size: int64(size)}
	if err := s.shares.Acquire(tenant, pool, 1); err != nil {
		return nil, err
	}
	return func() { s.shares.Release(tenant, pool, 1) }, nil
}
