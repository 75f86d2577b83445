package policy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry/core"
)

// The limits of ticket keys. They are part of the rules.
const (
	// MaxActiveTicketKeys is how many keys of one namespace may be valid at once. A ticket need
	// not name its key, so a node may have to try them all.
	MaxActiveTicketKeys = 4
	// MaxTicketKeys is how many keys a cluster keeps. Revoked ones give way to new ones.
	MaxTicketKeys = 4096
	// maxNamespaceTicketKeys is the same limit for one namespace.
	maxNamespaceTicketKeys = 32
)

// TicketKey is a public key that verifies the tickets of a namespace. Times are Unix milliseconds.
type TicketKey struct {
	ID        string // follows from NS and Public, so a key keeps its id when it is added again
	NS, Name  string
	Algorithm string // as JWS names it
	Public    string // PKIX, in DER
	CreatedAt int64
	CreatedBy string // id of a token, or ""
	RevokedAt int64  // 0: it was not revoked
}

// AddTicketKey adds a key, with the time of the entry as CreatedAt.
func (s *Store) AddTicketKey(k TicketKey) core.Code {
	old, known := s.TicketKey(k.NS, k.ID)
	switch {
	case known && old.RevokedAt != 0:
		return core.Ended
	case known:
		return core.Duplicate
	}

	k.CreatedAt = s.core.Wall
	k.RevokedAt = 0
	if !s.addTicketKey(k) {
		return core.TooManyTokens
	}
	return core.OK
}

// RevokeTicketKey revokes a key.
func (s *Store) RevokeTicketKey(ns, id string) core.Code {
	k, known := s.TicketKey(ns, id)
	switch {
	case !known:
		return core.NotFound
	case k.RevokedAt != 0:
		return core.Duplicate
	}

	k.RevokedAt = max(1, s.core.Wall)
	s.putTicketKey(k)
	return core.OK
}

// TicketKey returns the key with an id, which may be revoked.
func (r *Reader) TicketKey(ns, id string) (TicketKey, bool) {
	return findTicketKey(r.ticketKeys[ns], id)
}

func findTicketKey(keys []TicketKey, id string) (TicketKey, bool) {
	for _, k := range keys {
		if k.ID == id {
			return k, true
		}
	}
	return TicketKey{}, false
}

// TicketKeys returns the keys of a namespace in the order in which they were last changed. The
// slice is shared and never changes.
func (r *Reader) TicketKeys(ns string) []TicketKey { return r.ticketKeys[ns] }

// AllTicketKeys returns the keys of all namespaces, oldest first.
func (r *Reader) AllTicketKeys() []TicketKey {
	all := slices.Concat(slices.Collect(maps.Values(r.ticketKeys))...)
	sorting.Func(all, func(a, b TicketKey) int {
		return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.NS, b.NS), cmp.Compare(a.ID, b.ID))
	})
	return all
}

func (s *Store) countTicketKeys() (n int) {
	for _, keys := range s.ticketKeys {
		n += len(keys)
	}
	return n
}

func countActive(keys []TicketKey) (n int) {
	for i := range keys {
		if keys[i].RevokedAt == 0 {
			n++
		}
	}
	return n
}

// addTicketKey adds a new key unless valid keys have reached a limit.
func (s *Store) addTicketKey(k TicketKey) bool {
	keys := s.ticketKeys[k.NS]
	switch {
	case k.RevokedAt == 0 && countActive(keys) >= MaxActiveTicketKeys:
		return false
	case len(keys) >= maxNamespaceTicketKeys:
		s.forgetRevokedKey(keys)
	case s.countTicketKeys() >= MaxTicketKeys:
		if !s.forgetRevokedKey(s.AllTicketKeys()) {
			return false
		}
	}

	s.putTicketKey(k)
	return true
}

// forgetRevokedKey forgets the first revoked key among candidates, if there is one.
func (s *Store) forgetRevokedKey(candidates []TicketKey) bool {
	i := slices.IndexFunc(candidates, func(k TicketKey) bool { return k.RevokedAt != 0 })
	if i < 0 {
		return false
	}

	k := candidates[i]
	s.keysTrustedFrom = max(s.keysTrustedFrom, k.CreatedAt+1)
	s.setTicketKeys(k.NS, s.otherTicketKeys(k))
	return true
}

// putTicketKey adds or replaces a key, and puts it last in its namespace.
func (s *Store) putTicketKey(k TicketKey) { s.setTicketKeys(k.NS, append(s.otherTicketKeys(k), k)) }

// otherTicketKeys returns a new slice with the other keys of k's namespace.
func (s *Store) otherTicketKeys(k TicketKey) []TicketKey {
	return slices.DeleteFunc(slices.Clone(s.ticketKeys[k.NS]), func(o TicketKey) bool { return o.ID == k.ID })
}

// setTicketKeys replaces the keys of a namespace. It updates the digest, and marks them for the next Flush.
func (s *Store) setTicketKeys(ns string, keys []TicketKey) {
	old := s.ticketKeys[ns]
	s.unflushed.ticketKeysChanged(ns, len(old) > 0, len(keys))
	s.core.Sum += digestTicketKeys(keys) - digestTicketKeys(old)

	s.ticketKeys[ns] = keys
	if len(keys) == 0 {
		delete(s.ticketKeys, ns)
	}
	s.bind(ns, countActive(keys)-countActive(old))
}
