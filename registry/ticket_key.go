package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// The limits of ticket keys.
const (
	MaxActiveTicketKeys = policy.MaxActiveTicketKeys // valid keys of one namespace
	MaxTicketKeys       = policy.MaxTicketKeys       // keys of a cluster; revoked ones give way to new ones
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

func (*AddTicketKey) rules() uint32  { return core.TicketRules }
func (*AddTicketKey) effect() effect { return changesRecords }

func (c *AddTicketKey) size() int {
	k := &c.Key
	return namedSize(k.NS, k.ID) + len(k.Name) + len(k.Algorithm) + len(k.Public) + len(k.CreatedBy)
}

func (c *AddTicketKey) encode(dst []byte) []byte {
	return (*policy.TicketKey)(&c.Key).Append(kindAddTicketKey.append(dst))
}

func (*AddTicketKey) decode(r *reader, _ commandKind) Command {
	return &AddTicketKey{Key: TicketKey(policy.ReadTicketKey(&r.Reader))}
}

func (c *AddTicketKey) apply(s *State) Result {
	return s.unchangedResult(s.policy.AddTicketKey(policy.TicketKey(c.Key)))
}

// RevokeTicketKey revokes a key. The codes are OK, Duplicate, NotFound and RulesTooOld.
type RevokeTicketKey struct{ NS, ID string }

func (*RevokeTicketKey) rules() uint32  { return core.TicketRules }
func (*RevokeTicketKey) effect() effect { return changesRecords }
func (c *RevokeTicketKey) size() int    { return namedSize(c.NS, c.ID) }

func (c *RevokeTicketKey) encode(dst []byte) []byte {
	return record.AppendString(record.AppendString(kindRevokeTicketKey.append(dst), c.NS), c.ID)
}

func (*RevokeTicketKey) decode(r *reader, _ commandKind) Command {
	return &RevokeTicketKey{NS: r.Text(), ID: r.Text()}
}

func (c *RevokeTicketKey) apply(s *State) Result {
	return s.unchangedResult(s.policy.RevokeTicketKey(c.NS, c.ID))
}

// TicketKey returns the key with an id, which may be revoked.
func (s *State) TicketKey(ns, id string) (TicketKey, bool) {
	k, known := s.policy.TicketKey(ns, id)
	return TicketKey(k), known
}

// TicketKeys returns the keys of a namespace in the order in which they were last changed. The
// slice is shared and never changes.
func (s *State) TicketKeys(ns string) []TicketKey { return asTicketKeys(s.policy.TicketKeys(ns)) }

// AllTicketKeys returns the keys of all namespaces, oldest first.
func (s *State) AllTicketKeys() []TicketKey { return asTicketKeys(s.policy.AllTicketKeys()) }
