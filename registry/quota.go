package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/policy"
)

// Quotas limits what each namespace may have; 0 is no limit. A quota refuses only new ids
// and new messages, with OverQuota. It never refuses a renewal, a takeover, a repeated
// request or a Requeue, and a lower one ends nothing.
type Quotas struct {
	Leases uint32 // live leases and blocked slots of locks
	// MailBytes limits pending messages and dead letters. Each counts with its body and
	// 128 bytes, so that empty messages are limited, too.
	MailBytes uint64
}

// SetQuotas sets the quotas. It is no part of Serve, because the cluster may reach
// TokenRules in the middle of a term. The codes are OK and RulesTooOld.
type SetQuotas struct{ Quotas Quotas }

func (*SetQuotas) rules() uint32  { return core.TokenRules }
func (*SetQuotas) effect() effect { return changesRecords }
func (*SetQuotas) size() int      { return fixedSize }

func (c *SetQuotas) encode(dst []byte) []byte {
	return policy.Quotas(c.Quotas).Append(kindSetQuotas.append(dst))
}

func (*SetQuotas) decode(r *reader, _ commandKind) Command {
	return &SetQuotas{Quotas: Quotas(policy.ReadQuotas(&r.Reader))}
}

func (c *SetQuotas) apply(s *State) Result {
	s.policy.Limits.Quotas = policy.Quotas(c.Quotas)
	return s.unchangedResult(core.OK)
}

// Quotas returns the quotas that are in force.
func (s *State) Quotas() Quotas { return Quotas(s.policy.Limits.Quotas) }

// overLeaseQuota tells whether a namespace has no room for one more lease.
func (s *State) overLeaseQuota(ns string) bool {
	quota := s.policy.Limits.Quotas.Leases
	if quota == 0 {
		return false
	}
	leases := s.Count(ns, "").Leases
	if isHidden(ns) {
		leases -= s.Count(ns, AnchoredService).Leases
	}
	return uint32(leases)+s.locks.BlockedByNamespace()[ns] >= quota
}
