package ops

import (
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/longlived"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// DefaultTenantShare is the percentage of a pool that one tenant may hold in a multi-tenant
// cluster, unless Limits.TenantShare is set. It refuses only a tenant that has nearly exhausted
// the pool.
const DefaultTenantShare = 90

// ReadPool is a pool that the Node owns. It has at least this capacity.
var ReadPool = tenancy.Pool{Name: "reads that wait for a revision or the leader", Size: 65_536}

// Write is the part of its tenant's share that a write holds until End.
type Write struct {
	shares *tenancy.Ledger
	tenant tenancy.Tenant
	pool   tenancy.Pool
	cost   int64
}

// BeginWrite charges a write of size bytes to the caller's share. The minimum cost makes the pool
// stand for the Node's limit of 4,096 commands, too.
func (s *Service) BeginWrite(who access.Caller, size int) (Write, error) {
	pool := tenancy.Pool{Name: "bytes of writes in flight", Size: s.Limits.WriteBytes()}
	w := Write{shares: s.Shares, tenant: who.Tenant(), pool: pool, cost: max(int64(size), pool.Size/4096)}
	return w, s.Shares.Acquire(w.tenant, pool, w.cost)
}

// End releases the share.
func (w Write) End() { w.shares.Release(w.tenant, w.pool, w.cost) }

// newShares returns the ledger of the server's pools. It may view the replica.
func (s *Service) newShares() *tenancy.Ledger {
	if percent := s.Limits.TenantShare; percent != 0 {
		return tenancy.NewLedger(percent, func(tenancy.Tenant) bool { return percent < 100 })
	}
	return tenancy.NewLedger(DefaultTenantShare, s.hasNeighbors)
}

// hasNeighbors reports whether the operator has set the cluster up for other tenants than t: a
// namespace quota is set, and tokens are bound to several namespaces that are not all those of t.
func (s *Service) hasNeighbors(t tenancy.Tenant) (found bool) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		hasQuota := s.Limits.NamespaceWatches > 0 || r.Policy().Quotas() != policy.Quotas{}
		found = hasQuota && r.Policy().BoundNamespaces() > max(1, t.Namespaces())
	})
	return found
}

// EnterPool takes a place in a pool for a caller, until LeavePool.
func (s *Service) EnterPool(pool *longlived.Pool, who access.Caller) error {
	if err := s.Shares.Acquire(who.Tenant(), pool.Shared(), 1); err != nil {
		return err
	}
	err := pool.Enter()
	if err != nil {
		s.Shares.Release(who.Tenant(), pool.Shared(), 1)
	}
	return err
}

// LeavePool frees the place that EnterPool took.
func (s *Service) LeavePool(pool *longlived.Pool, who access.Caller) {
	s.Shares.Release(who.Tenant(), pool.Shared(), 1)
	pool.Leave()
}
