package policy

import "cmp"

// Limits are the limits that the operator has set.
type Limits struct {
	Quotas        Quotas
	MaxNamespaces uint32 // see registry.LimitNamespaces
	OwnerMail     uint64 // see registry.LimitOwnerMail
}

// Quotas limits the leases and the mail of each namespace; 0 is no limit. A quota refuses only new
// ids and new messages, with core.OverQuota. It never refuses a renewal, a takeover, a repeated
// request or a requeue. Lowering a quota ends nothing.
type Quotas struct {
	Leases uint32 // live leases and blocked slots of locks
	// MailBytes limits pending messages and dead letters. Each counts with its body and
	// 128 bytes, so that empty messages are limited, too.
	MailBytes uint64
}

// DefaultOwnerMail is Limits.OwnerMail until a command sets another. It holds the largest
// message, with a copy for each of mail.MaxRecipients.
const DefaultOwnerMail = 64 << 20

// Limits returns the limits, for a command to change.
func (s *Store) Limits() *Limits { return &s.limits }

// Quotas returns the quotas that are in force.
func (r *Reader) Quotas() Quotas { return r.limits.Quotas }

// MaxNamespaces returns how many ad hoc namespaces may have leases or mail; 0 is no limit.
func (r *Reader) MaxNamespaces() uint32 { return r.limits.MaxNamespaces }

// OwnerMailLimit returns how many bytes of mail each owner may send with tickets. It has no effect
// below core.SenderRules.
func (r *Reader) OwnerMailLimit() uint64 { return cmp.Or(r.limits.OwnerMail, DefaultOwnerMail) }
