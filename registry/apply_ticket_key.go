package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// AddTicketKey adds a key, with the time of its entry as CreatedAt. Like RevokeTicketKey it makes
// no revision. The codes are OK, Duplicate, Ended (the key was revoked), TooManyTokens (a limit of
// keys is reached) and RulesTooOld.
type AddTicketKey struct{ Key policy.TicketKey }

func (*AddTicketKey) rules() uint32  { return core.TicketRules }
func (*AddTicketKey) effect() effect { return changesRecords }

func (c *AddTicketKey) size() int {
	k := &c.Key
	return namedSize(k.NS, k.ID) + len(k.Name) + len(k.Algorithm) + len(k.Public) + len(k.CreatedBy)
}

func (c *AddTicketKey) encode(dst []byte) []byte {
	dst = kindAddTicketKey.append(dst)
	return c.Key.Append(dst)
}

func (*AddTicketKey) decode(r *reader, _ commandKind) Command {
	return &AddTicketKey{Key: policy.ReadTicketKey(&r.Reader)}
}

func (c *AddTicketKey) apply(s *State) Result {
	return s.unchangedResult(s.policy.AddTicketKey(c.Key))
}

// RevokeTicketKey revokes a key. The codes are OK, Duplicate, NotFound and RulesTooOld.
type RevokeTicketKey struct{ NS, ID string }

func (*RevokeTicketKey) rules() uint32  { return core.TicketRules }
func (*RevokeTicketKey) effect() effect { return changesRecords }
func (c *RevokeTicketKey) size() int    { return namedSize(c.NS, c.ID) }

func (c *RevokeTicketKey) encode(dst []byte) []byte {
	dst = kindRevokeTicketKey.append(dst)
	dst = record.AppendString(dst, c.NS)
	return record.AppendString(dst, c.ID)
}

func (*RevokeTicketKey) decode(r *reader, _ commandKind) Command {
	return &RevokeTicketKey{
		NS: r.Text(),
		ID: r.Text(),
	}
}

func (c *RevokeTicketKey) apply(s *State) Result {
	return s.unchangedResult(s.policy.RevokeTicketKey(c.NS, c.ID))
}
