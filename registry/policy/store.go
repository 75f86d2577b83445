// Package policy is the topic of the registry that says who may use the cluster, and how much: tokens,
// ticket keys, bans, quotas and removed servers. It stores them; other packages enforce them. None of its
// changes takes a revision.
package policy

import "github.com/rollcall/rollcall/registry/core"

// Reader reads the policy of a Store. Its methods may run concurrently.
type Reader struct {
	content
	limits   Limits
	bans     *banTable
	bindings map[string]int // by namespace: its ticket keys and the tokens that are bound to it, unless revoked
}

// Store is the state of the topic, and a core.Topic.
type Store struct {
	Reader
	core      *core.State
	unflushed changes
	expected  counts // during a load
}

// content is the state that a Store and its Snapshot have in common, besides the limits and the bans.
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

// New returns an empty store.
func New(shared *core.State) *Store {
	return &Store{
		Reader: Reader{
			content:  content{tokens: make(map[string]*keptToken), ticketKeys: make(map[string][]TicketKey)},
			bans:     newBanTable(shared),
			bindings: make(map[string]int),
		},
		core:      shared,
		unflushed: newChanges(),
	}
}

// EndEntry forgets tokens that ended long ago.
func (s *Store) EndEntry(before uint64) { s.ageTokens(before) }

// Overdue returns false: an ended token can wait for the next entry.
func (*Store) Overdue(uint64) bool { return false }

// IsBound reports whether a token or ticket key that is not revoked is bound to a namespace.
func (r *Reader) IsBound(ns string) bool { return r.bindings[ns] != 0 }

// BoundNamespaces returns the number of namespaces for which IsBound is true.
func (r *Reader) BoundNamespaces() int { return len(r.bindings) }

// bind adds delta to the number of tokens and ticket keys that are bound to a namespace.
func (s *Store) bind(ns string, delta int) {
	s.bindings[ns] += delta
	if s.bindings[ns] == 0 {
		delete(s.bindings, ns)
	}
}
