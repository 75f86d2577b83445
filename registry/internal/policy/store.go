// Package policy is the topic of the registry that says who may use the cluster, and how much: tokens,
// ticket keys, quotas and removed servers. It stores them; other packages enforce them. None of its
// changes takes a revision.
package policy

import "github.com/rollcall/rollcall/registry/core"

// Store is the state of the topic, and a core.Topic. Methods that only read may run concurrently.
type Store struct {
	Limits Limits // commands set them directly
	content
	core      *core.State
	bindings  map[string]int // by namespace: its ticket keys and the tokens that are bound to it, unless revoked
	unflushed changes
	expected  counts // during a load
}

// content is what a Store and its Snapshot have besides the limits.
type content struct {
	tokens       map[string]*keptToken
	revokedFirst []revokedFirst // in the order in which they were last revoked
	// trustedFrom is later than the creation of every revoked token that was forgotten. An
	// older token in a backup may be one of these.
	trustedFrom int64

	ticketKeys      map[string][]TicketKey // by namespace; a slice is never changed, only replaced
	keysTrustedFrom int64                  // trustedFrom for ticket keys

	removedServers []string // never changed, only replaced
}

// Limits are the limits that the operator has set.
type Limits struct {
	Quotas        Quotas
	MaxNamespaces uint32 // see registry.LimitNamespaces
	OwnerMail     uint64 // see registry.LimitOwnerMail
}

// Quotas limits what each namespace may have; 0 is no limit.
type Quotas struct {
	Leases uint32 // live leases and blocked slots of locks
	// MailBytes limits pending messages and dead letters. Each counts with its body and
	// 128 bytes, so that empty messages are limited, too.
	MailBytes uint64
}

// New returns an empty store.
func New(shared *core.State) *Store {
	return &Store{
		content: content{tokens: make(map[string]*keptToken), ticketKeys: make(map[string][]TicketKey)},
		core:    shared, bindings: make(map[string]int), unflushed: newChanges(),
	}
}

// DropRestedHolds forgets tokens that ended long ago.
func (s *Store) EndEntry(before uint64) { s.ageTokens(before) }

// Overdue returns false: an ended token can wait for the next entry.
func (*Store) Overdue(uint64) bool { return false }

// IsBound reports whether a token or ticket key that is not revoked is bound to a namespace.
func (s *Store) IsBound(ns string) bool { return s.bindings[ns] != 0 }

// BoundNamespaces returns the number of namespaces for which IsBound is true.
func (s *Store) BoundNamespaces() int { return len(s.bindings) }

func (s *Store) bind(ns string, delta int) {
	if s.bindings[ns] += delta; s.bindings[ns] == 0 {
		delete(s.bindings, ns)
	}
}
