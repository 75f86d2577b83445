package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// CreateToken adds a token, with the time of its entry as CreatedAt and without RevokedAt.
// Like RevokeToken it makes no revision, so a cluster that has only tokens is Unchanged.
// The codes are OK, Duplicate, Taken, TooManyTokens and RulesTooOld.
type CreateToken struct{ Token policy.Token }

func (c *CreateToken) rules() uint32 {
	switch {
	case len(c.Token.SendTo) > 0:
		return core.DeviceTokenRules
	case len(c.Token.Services) > 0:
		return core.ServiceTokenRules
	}
	return core.TokenRules
}

func (*CreateToken) effect() effect { return changesRecords }

func (c *CreateToken) size() int {
	t := &c.Token
	n := namedSize(t.ID, t.Name) + len(t.Role) + len(t.Hash) + len(t.CreatedBy)
	n += record.StringsSize(t.Namespaces) + record.StringsSize(t.IDs)
	return n + record.StringsSize(t.Services) + record.StringsSize(t.SendTo)
}

func (c *CreateToken) encode(dst []byte) []byte {
	t := &c.Token

	kind := kindCreateToken
	switch {
	case len(t.SendTo) > 0:
		kind = kindCreateDeviceToken
	case len(t.Services) > 0:
		kind = kindCreateServiceToken
	}

	dst = kind.append(dst)
	dst = t.Append(dst)
	return t.AppendOptional(dst)
}

func (*CreateToken) decode(r *reader, kind commandKind) Command {
	c := &CreateToken{Token: policy.ReadToken(&r.Reader)}
	switch kind {
	case kindCreateServiceToken:
		c.Token.Services = policy.ReadNonEmpty(&r.Reader)
	case kindCreateDeviceToken:
		c.Token.Services = r.Texts()
		c.Token.SendTo = policy.ReadNonEmpty(&r.Reader)
	}
	return c
}

func (c *CreateToken) apply(s *State) Result {
	return s.unchangedResult(s.policy.CreateToken(c.Token))
}

// RevokeToken revokes the token with an id or, if FirstTokens is not empty, the first
// tokens with these hashes. A first token is derived from a secret and is not stored.
// The codes are OK, Duplicate, NotFound, NoOtherAdmin and RulesTooOld.
type RevokeToken struct {
	ID          string
	FirstTokens [][32]byte
}

func (*RevokeToken) rules() uint32  { return core.TokenRules }
func (*RevokeToken) effect() effect { return changesRecords }

func (c *RevokeToken) size() int {
	return commandOverhead + len(c.ID) + len(c.FirstTokens)*len(policy.Token{}.Hash)
}

func (c *RevokeToken) encode(dst []byte) []byte {
	dst = kindRevokeToken.append(dst)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, uint64(len(c.FirstTokens)))
	for _, hash := range c.FirstTokens {
		dst = append(dst, hash[:]...)
	}
	return dst
}

func (*RevokeToken) decode(r *reader, _ commandKind) Command {
	c := &RevokeToken{ID: r.Text()}
	for range r.Count(len(policy.Token{}.Hash)) {
		c.FirstTokens = append(c.FirstTokens, policy.ReadHash(&r.Reader))
	}
	return c
}

func (c *RevokeToken) apply(s *State) Result {
	if len(c.FirstTokens) > 0 {
		return s.unchangedResult(s.policy.RevokeFirstTokens(c.FirstTokens))
	}
	return s.unchangedResult(s.policy.RevokeToken(c.ID))
}
