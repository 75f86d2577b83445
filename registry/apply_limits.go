package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// defaultNamespace is the namespace of requests that name none.
const defaultNamespace = "default"

// LimitNamespaces limits how many ad hoc namespaces may have leases or mail, so that a client
// cannot multiply its policy.Quotas by inventing names. A Grant or Send that would open one more gets
// OverQuota; a Txn is exempt, because the operator or an agent's lease has opened its namespace.
//
// A namespace is ad hoc unless it is the default one, it is hidden, or a token or ticket key that is not
// revoked is bound to it. Reaching the limit therefore never keeps a tenant out of its own namespace.
//
// The codes are OK and RulesTooOld.
type LimitNamespaces struct {
	Max uint32 // 0 is no limit
}

func (*LimitNamespaces) rules() uint32  { return core.NamespaceRules }
func (*LimitNamespaces) effect() effect { return changesRecords }
func (*LimitNamespaces) size() int      { return fixedSize }

func (c *LimitNamespaces) encode(dst []byte) []byte {
	dst = kindLimitNamespaces.append(dst)
	return binary.AppendUvarint(dst, uint64(c.Max))
}

func (*LimitNamespaces) decode(r *reader, _ commandKind) Command {
	return &LimitNamespaces{Max: r.Uvarint32()}
}

func (c *LimitNamespaces) apply(s *State) Result {
	s.policy.Limits().MaxNamespaces = c.Max
	return s.unchangedResult(core.OK)
}

// AdmitsNamespace reports whether LimitNamespaces allows a lease or message in ns.
func (s *State) AdmitsNamespace(ns string) bool { return !s.overNamespaceLimit(ns) }

// overNamespaceLimit reports whether a lease or message in ns would open one ad hoc namespace
// too many.
func (s *State) overNamespaceLimit(ns string) bool {
	limit := s.policy.MaxNamespaces()
	if limit == 0 {
		return false
	}

	blocked := s.locks.BlockedByNamespace()
	isOpen := s.leases.HasNamespace(ns) || s.mail.UsesNamespace(ns) || blocked[ns] > 0
	if isOpen || !s.isAdHoc(ns) {
		return false
	}

	withMail, mailCount := s.mail.Namespaces()
	if s.leases.CountNamespaces()+mailCount+len(blocked) < int(limit) {
		return false // so that only a cluster near its limit has to count
	}

	var open uint32
	s.leases.EachNamespace(func(name string) {
		if s.isAdHoc(name) {
			open++
		}
	})
	for name := range withMail {
		if s.isAdHoc(name) && !s.leases.HasNamespace(name) {
			open++
		}
	}
	for name := range blocked {
		if s.isAdHoc(name) && !s.leases.HasNamespace(name) && !s.mail.UsesNamespace(name) {
			open++
		}
	}
	return open >= limit
}

func (s *State) isAdHoc(ns string) bool {
	return ns != defaultNamespace && !s.policy.IsBound(ns) && !isHidden(ns)
}

// SetQuotas sets the quotas. It is not part of Serve, because the cluster may reach
// TokenRules in the middle of a term. The codes are OK and RulesTooOld.
type SetQuotas struct{ Quotas policy.Quotas }

func (*SetQuotas) rules() uint32  { return core.TokenRules }
func (*SetQuotas) effect() effect { return changesRecords }
func (*SetQuotas) size() int      { return fixedSize }

func (c *SetQuotas) encode(dst []byte) []byte {
	dst = kindSetQuotas.append(dst)
	return c.Quotas.Append(dst)
}

func (*SetQuotas) decode(r *reader, _ commandKind) Command {
	return &SetQuotas{Quotas: policy.ReadQuotas(&r.Reader)}
}

func (c *SetQuotas) apply(s *State) Result {
	s.policy.Limits().Quotas = c.Quotas
	return s.unchangedResult(core.OK)
}

// overLeaseQuota reports whether one more lease would exceed the quota of a namespace.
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
