package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// SetQuotas sets the quotas. It is no part of Serve, because the cluster may reach
// TokenRules in the middle of a term. The codes are OK and RulesTooOld.
type SetQuotas struct{ Quotas policy.Quotas }

func (*SetQuotas) rules() uint32  { return core.TokenRules }
func (*SetQuotas) effect() effect { return changesRecords }
func (*SetQuotas) size() int      { return fixedSize }

func (c *SetQuotas) encode(dst []byte) []byte {
	return c.Quotas.Append(kindSetQuotas.append(dst))
}

func (*SetQuotas) decode(r *reader, _ commandKind) Command {
	return &SetQuotas{Quotas: policy.ReadQuotas(&r.Reader)}
}

func (c *SetQuotas) apply(s *State) Result {
	s.policy.Limits().Quotas = c.Quotas
	return s.unchangedResult(core.OK)
}

// overLeaseQuota tells whether a namespace has no room for one more lease.
func (s *State) overLeaseQuota(ns string) bool {
	quota := s.policy.Quotas().Leases
	if quota == 0 {
		return false
	}
	leases := s.presence.Count(ns, "").Leases
	if isHidden(ns) {
		leases -= s.presence.Count(ns, AnchoredService).Leases
	}
	return uint32(leases)+s.locks.BlockedByNamespace()[ns] >= quota
}
