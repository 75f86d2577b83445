package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// MaxTokens is how many tokens are kept. Revoked and expired ones give way to new ones.
const MaxTokens = policy.MaxTokens

// AdminRole is the role that may create tokens. Other roles mean nothing to this package.
const AdminRole = policy.AdminRole

// BackupRole is the stored role of a reader's token that may also take backups. The API shows it as
// a reader's, because responses gain no roles.
const BackupRole = "reader+backup"

// The stored roles of ping keys, without and with the right to store output. Ping keys are kept like
// tokens, so that a restore revives no revoked one. Nobody may propose them below JobRules.
const (
	PingRole       = "ping"
	PingOutputRole = "ping+output"
)

// IsPingKey reports whether the token is a ping key, which the API shows apart from tokens.
func (t *Token) IsPingKey() bool { return t.Role == PingRole || t.Role == PingOutputRole }

// Token is what the cluster knows of a client's token. Its slices are shared and must not
// be changed. Times are Unix milliseconds.
type Token struct {
	ID, Name, Role  string
	Hash            [32]byte // of the token's id and key
	Namespaces, IDs []string // what it is bound to; empty: all
	CreatedAt       int64
	ExpiresAt       int64    // 0: never
	CreatedBy       string   // id of a token, or ""
	RevokedAt       int64    // 0: it was not revoked
	Services        []string // a further binding; empty: all. Of a ping key: the service, and then the tags, for its jobs
	SendTo          []string // the recipients to which a device may send; empty: none
}

// NoService is the only element of Token.Services if the token may enter no service. It is the
// service of the leases that have none, so every release that knows services enforces it.
const NoService = ""

// HasNoServices reports whether the token may enter no service.
func (t *Token) HasNoServices() bool { return len(t.Services) == 1 && t.Services[0] == NoService }

// IsBound reports whether the token is bound to namespaces, ids or services.
func (t *Token) IsBound() bool { return (*policy.Token)(t).IsBound() }

// Expired reports whether the token has expired at a wall time.
func (t *Token) Expired(wall int64) bool { return (*policy.Token)(t).Expired(wall) }

// CreateToken adds a token, with the time of its entry as CreatedAt and without RevokedAt.
// Like RevokeToken it makes no revision, so a cluster that has only tokens is Unchanged.
// The codes are OK, Duplicate, Taken, TooManyTokens and RulesTooOld.
type CreateToken struct{ Token Token }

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
	return namedSize(t.ID, t.Name) + len(t.Role) + len(t.Hash) + len(t.CreatedBy) +
		record.StringsSize(t.Namespaces) + record.StringsSize(t.IDs) + record.StringsSize(t.Services) + record.StringsSize(t.SendTo)
}

func (c *CreateToken) encode(dst []byte) []byte {
	t := (*policy.Token)(&c.Token)

	kind := kindCreateToken
	switch {
	case len(t.SendTo) > 0:
		kind = kindCreateDeviceToken
	case len(t.Services) > 0:
		kind = kindCreateServiceToken
	}
	return t.AppendOptional(t.Append(kind.append(dst)))
}

func (*CreateToken) decode(r *reader, kind commandKind) Command {
	c := &CreateToken{Token: Token(policy.ReadToken(&r.Reader))}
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
	return s.unchangedResult(s.policy.CreateToken(policy.Token(c.Token)))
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
	return commandOverhead + len(c.ID) + len(c.FirstTokens)*len(Token{}.Hash)
}

func (c *RevokeToken) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(record.AppendString(kindRevokeToken.append(dst), c.ID), uint64(len(c.FirstTokens)))
	for _, hash := range c.FirstTokens {
		dst = append(dst, hash[:]...)
	}
	return dst
}

func (*RevokeToken) decode(r *reader, _ commandKind) Command {
	c := &RevokeToken{ID: r.Text()}
	for range r.Count(len(Token{}.Hash)) {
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

// Token returns the token with an id, which may be revoked or expired. It does not allocate.
func (s *State) Token(id string) (Token, bool) {
	t, known := s.policy.Token(id)
	return Token(t), known
}

// Tokens returns all kept tokens, oldest first.
func (s *State) Tokens() []Token { return asTokens(s.policy.Tokens()) }

// FirstTokenRevoked reports whether the first token with a hash was revoked.
func (s *State) FirstTokenRevoked(hash [32]byte) bool { return s.FirstTokenRevokedAt(hash) != 0 }

// FirstTokenRevokedAt returns when the first token with a hash was revoked, or 0.
func (s *State) FirstTokenRevokedAt(hash [32]byte) int64 { return s.policy.FirstTokenRevokedAt(hash) }

// TokenExpiry says when a token expires, in Unix milliseconds.
type TokenExpiry struct {
	ID string
	At int64
}

// TokenExpiries returns the tokens that have an expiry and are not revoked, in no particular order.
func (s *State) TokenExpiries() []TokenExpiry { return asExpiries(s.policy.TokenExpiries()) }
