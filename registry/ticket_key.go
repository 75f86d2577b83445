package registry

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// TicketRules is the rules level from which AddTicketKey and RevokeTicketKey may be proposed.
const TicketRules = 3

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

// AddTicketKey adds a key, with the time of its entry as CreatedAt. Like RevokeTicketKey it makes
// no revision. The codes are OK, Duplicate, Ended (the key was revoked), TooManyTokens (a limit of
// keys is reached) and RulesTooOld.
type AddTicketKey struct{ Key TicketKey }

func (*AddTicketKey) rules() uint32  { return TicketRules }
func (*AddTicketKey) effect() effect { return changesRecords }

func (c *AddTicketKey) size() int {
	k := &c.Key
	return namedSize(k.NS, k.ID) + len(k.Name) + len(k.Algorithm) + len(k.Public) + len(k.CreatedBy)
}

func (c *AddTicketKey) encode(dst []byte) []byte {
	return c.Key.append(kindAddTicketKey.append(dst))
}

func (*AddTicketKey) decode(r *reader, _ commandKind) Command {
	return &AddTicketKey{Key: r.ticketKey()}
}

func (c *AddTicketKey) apply(s *State) Result {
	k := c.Key
	k.CreatedAt, k.RevokedAt = s.core.Wall, 0
	switch old, known := s.TicketKey(k.NS, k.ID); {
	case known && old.RevokedAt != 0:
		return s.unchangedResult(Ended)
	case known:
		return s.unchangedResult(Duplicate)
	case !s.addTicketKey(k):
		return s.unchangedResult(TooManyTokens)
	}
	return s.unchangedResult(OK)
}

// RevokeTicketKey revokes a key. The codes are OK, Duplicate, NotFound and RulesTooOld.
type RevokeTicketKey struct{ NS, ID string }

func (*RevokeTicketKey) rules() uint32  { return TicketRules }
func (*RevokeTicketKey) effect() effect { return changesRecords }
func (c *RevokeTicketKey) size() int    { return namedSize(c.NS, c.ID) }

func (c *RevokeTicketKey) encode(dst []byte) []byte {
	return record.AppendString(record.AppendString(kindRevokeTicketKey.append(dst), c.NS), c.ID)
}

func (*RevokeTicketKey) decode(r *reader, _ commandKind) Command {
	return &RevokeTicketKey{NS: r.Text(), ID: r.Text()}
}

func (c *RevokeTicketKey) apply(s *State) Result {
	k, known := s.TicketKey(c.NS, c.ID)
	switch {
	case !known:
		return s.unchangedResult(NotFound)
	case k.RevokedAt != 0:
		return s.unchangedResult(Duplicate)
	}
	k.RevokedAt = max(1, s.core.Wall)
	s.putTicketKey(k)
	return s.unchangedResult(OK)
}

// TicketKey returns the key with an id, which may be revoked.
func (s *State) TicketKey(ns, id string) (TicketKey, bool) {
	return findTicketKey(s.policy.ticketKeys[ns], id)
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
func (s *State) TicketKeys(ns string) []TicketKey { return s.policy.ticketKeys[ns] }

// AllTicketKeys returns the keys of all namespaces, oldest first.
func (s *State) AllTicketKeys() []TicketKey { return s.policy.allTicketKeys() }

func (p *Policy) allTicketKeys() []TicketKey {
	all := slices.Concat(slices.Collect(maps.Values(p.ticketKeys))...)
	slices.SortFunc(all, func(a, b TicketKey) int {
		return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.NS, b.NS), cmp.Compare(a.ID, b.ID))
	})
	return all
}

func (p *Policy) countTicketKeys() (n int) {
	for _, keys := range p.ticketKeys {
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
func (s *State) addTicketKey(k TicketKey) bool {
	keys := s.policy.ticketKeys[k.NS]
	switch {
	case k.RevokedAt == 0 && countActive(keys) >= MaxActiveTicketKeys:
		return false
	case len(keys) >= maxNamespaceTicketKeys:
		s.forgetRevokedKey(keys)
	case s.policy.countTicketKeys() >= MaxTicketKeys && !s.forgetRevokedKey(s.AllTicketKeys()):
		return false
	}
	s.putTicketKey(k)
	return true
}

// forgetRevokedKey forgets the first revoked key among candidates, if there is one.
func (s *State) forgetRevokedKey(candidates []TicketKey) bool {
	i := slices.IndexFunc(candidates, func(k TicketKey) bool { return k.RevokedAt != 0 })
	if i < 0 {
		return false
	}
	k := candidates[i]
	s.policy.keysTrustedFrom = max(s.policy.keysTrustedFrom, k.CreatedAt+1)
	s.setTicketKeys(k.NS, s.otherTicketKeys(k))
	return true
}

func (s *State) putTicketKey(k TicketKey) { s.setTicketKeys(k.NS, append(s.otherTicketKeys(k), k)) }

// otherTicketKeys returns a new slice with the other keys of k's namespace.
func (s *State) otherTicketKeys(k TicketKey) []TicketKey {
	return slices.DeleteFunc(slices.Clone(s.policy.ticketKeys[k.NS]), func(o TicketKey) bool { return o.ID == k.ID })
}

// mergeTicketKeys is the part of mergePolicy for ticket keys, and follows the same rules.
func (s *State) mergeTicketKeys(cluster *Policy) {
	backup := s.AllTicketKeys()
	for ns := range s.policy.ticketKeys {
		s.setTicketKeys(ns, nil)
	}
	for ns, keys := range cluster.ticketKeys {
		s.setTicketKeys(ns, keys)
	}
	for _, k := range slices.Backward(backup) {
		switch kept, known := findTicketKey(cluster.ticketKeys[k.NS], k.ID); {
		case known && kept.RevokedAt == 0 && k.RevokedAt != 0, planted && s.core.Faults.RestoreRevivesKey:
			s.putTicketKey(k)
		case known:
		case k.RevokedAt == 0 && k.CreatedAt < cluster.keysTrustedFrom:
		case !s.addTicketKey(k) && k.RevokedAt != 0:
			s.policy.keysTrustedFrom = max(s.policy.keysTrustedFrom, k.CreatedAt+1)
		}
	}
	s.policy.keysTrustedFrom = max(s.policy.keysTrustedFrom, cluster.keysTrustedFrom)
}
