package registry

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/core"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// TokenRules is the rules level that brings tokens, quotas and Evict.By. Nobody may propose
// any of them below it, since a node that does not know the level cannot decode them.
const TokenRules = 2

// The limits of tokens. They are part of the rules.
const (
	// MaxTokens is how many tokens are kept. Revoked and expired ones give way to new ones.
	MaxTokens = 10_000
	// endedTokenMS is how long a revoked or expired token is kept, in cluster time, so that a
	// refusal can say why.
	endedTokenMS = 30 * 24 * 60 * 60 * 1000
	// ageTokensEvery is the cluster time between two searches for ended tokens.
	ageTokensEvery = 60 * 1000
	// maxRevokedFirst is how many revoked first tokens are kept. Each secret has one.
	maxRevokedFirst = 256
)

// AdminRole is the role that may create tokens. Other roles mean nothing to this package.
const AdminRole = "admin"

// BackupRole is the stored role of a reader's token that may also take backups. The API shows it as
// a reader's, because responses gain no roles. Nobody may propose it below BackupTokenRules: an
// earlier release would grant it nothing, but would show it under this name.
const (
	BackupRole       = "reader+backup"
	BackupTokenRules = 4
)

// ServiceTokenRules is the rules level that brings Token.Services. An earlier release could not
// enforce that binding.
const ServiceTokenRules = 4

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
	Services        []string // a further binding; empty: all
}

// IsBound reports whether the token is bound to namespaces, ids or services.
func (t *Token) IsBound() bool { return len(t.Namespaces)+len(t.IDs)+len(t.Services) > 0 }

// Expired tells whether the token has expired at a wall time.
func (t *Token) Expired(wall int64) bool { return t.ExpiresAt != 0 && wall >= t.ExpiresAt }

func (t *Token) valid(wall int64) bool { return t.RevokedAt == 0 && !t.Expired(wall) }

// CreateToken adds a token, with the time of its entry as CreatedAt and without RevokedAt.
// Like RevokeToken it makes no revision, so a cluster that has only tokens is Unchanged.
// The codes are OK, Duplicate, Taken, TooManyTokens and RulesTooOld.
type CreateToken struct{ Token Token }

func (c *CreateToken) rules() uint32 {
	if len(c.Token.Services) > 0 {
		return ServiceTokenRules
	}
	return TokenRules
}

func (*CreateToken) effect() effect { return changesRecords }

func (c *CreateToken) size() int {
	t := &c.Token
	return namedSize(t.ID, t.Name) + len(t.Role) + len(t.Hash) + len(t.CreatedBy) +
		stringsSize(t.Namespaces) + stringsSize(t.IDs) + stringsSize(t.Services)
}

func (c *CreateToken) encode(dst []byte) []byte {
	if len(c.Token.Services) == 0 {
		return appendToken(kindCreateToken.append(dst), &c.Token)
	}
	return record.AppendStrings(appendToken(kindCreateServiceToken.append(dst), &c.Token), c.Token.Services)
}

func (*CreateToken) decode(r *reader, kind commandKind) Command {
	c := &CreateToken{Token: r.token()}
	if kind == kindCreateServiceToken {
		c.Token.Services = r.tokenServices()
	}
	return c
}

func (c *CreateToken) apply(s *State) Result {
	old := s.policy.tokens[c.Token.ID]
	switch {
	case old != nil && old.Hash == c.Token.Hash:
		return s.unchangedResult(Duplicate)
	case old != nil:
		return s.unchangedResult(Taken)
	case len(s.policy.tokens) >= MaxTokens && !s.forgetOneEndedToken():
		return s.unchangedResult(TooManyTokens)
	}
	t := c.Token
	t.CreatedAt, t.RevokedAt = s.core.Wall, 0
	s.putToken(t, 0)
	return s.unchangedResult(OK)
}

// RevokeToken revokes the token with an id or, if FirstTokens is not empty, the first
// tokens with these hashes. A first token is derived from a secret and is not stored.
// The codes are OK, Duplicate, NotFound, NoOtherAdmin and RulesTooOld.
type RevokeToken struct {
	ID          string
	FirstTokens [][32]byte
}

func (*RevokeToken) rules() uint32  { return TokenRules }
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
		c.FirstTokens = append(c.FirstTokens, r.tokenHash())
	}
	return c
}

func (c *RevokeToken) apply(s *State) Result {
	t, known := s.Token(c.ID)
	switch {
	case len(c.FirstTokens) > 0:
		return s.unchangedResult(s.revokeFirstTokens(c.FirstTokens))
	case !known:
		return s.unchangedResult(NotFound)
	case t.RevokedAt != 0:
		return s.unchangedResult(Duplicate)
	}
	t.RevokedAt = max(1, s.core.Wall)
	s.putToken(t, core.AddMS(s.core.ClusterMS, endedTokenMS))
	return s.unchangedResult(OK)
}

// Policy is the part of the state that says who may use the cluster, and how much: tokens,
// ticket keys, quotas and removed servers. It outlives a restore; see Restoration.
type Policy struct {
	tokens       map[string]*keptToken
	revokedFirst []revokedFirst // in the order in which they were last revoked
	// trustedFrom is later than the creation of every revoked token that was forgotten. An
	// older token in a backup may be one of these.
	trustedFrom int64
	quotas      Quotas

	maxNamespaces uint32 // see LimitNamespaces
	ownerMail     uint64 // see LimitOwnerMail

	ticketKeys      map[string][]TicketKey // by namespace; a slice is never changed, only replaced
	keysTrustedFrom int64                  // trustedFrom for ticket keys

	removedServers []string // see RecordRemoval; never changed, only replaced
}

// keptToken is a token in the state. It is never changed, only replaced.
type keptToken struct {
	Token
	forgetAt uint64 // cluster time; 0 while the token is valid
}

type revokedFirst struct {
	hash [32]byte
	at   int64
}

// Token returns the token with an id, which may be revoked or expired. It does not allocate.
func (s *State) Token(id string) (Token, bool) {
	if t := s.policy.tokens[id]; t != nil {
		return t.Token, true
	}
	return Token{}, false
}

// Tokens returns all kept tokens, oldest first.
func (s *State) Tokens() []Token {
	list := make([]Token, 0, len(s.policy.tokens))
	for _, t := range slices.SortedFunc(maps.Values(s.policy.tokens), byCreation) {
		list = append(list, t.Token)
	}
	return list
}

func byCreation(a, b *keptToken) int {
	return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.ID, b.ID))
}

// FirstTokenRevoked tells whether the first token with a hash was revoked.
func (s *State) FirstTokenRevoked(hash [32]byte) bool { return s.FirstTokenRevokedAt(hash) != 0 }

// FirstTokenRevokedAt returns when the first token with a hash was revoked, or 0.
func (s *State) FirstTokenRevokedAt(hash [32]byte) int64 {
	for _, f := range s.policy.revokedFirst {
		if f.hash == hash {
			return f.at
		}
	}
	return 0
}

func (s *State) revokeFirstTokens(hashes [][32]byte) Code {
	if !slices.ContainsFunc(hashes, func(h [32]byte) bool { return !s.FirstTokenRevoked(h) }) {
		return Duplicate
	}
	if !s.hasAdminToken() {
		return NoOtherAdmin
	}
	for _, hash := range hashes {
		s.keepRevokedFirst(revokedFirst{hash, cmp.Or(s.FirstTokenRevokedAt(hash), max(1, s.core.Wall))})
	}
	return OK
}

// keepRevokedFirst puts a first token at the end of the revoked ones. A revocation names all
// secrets that are in use, so only the tokens of retired secrets drop out at the front.
func (s *State) keepRevokedFirst(f revokedFirst) {
	list := append(slices.DeleteFunc(s.policy.revokedFirst, func(o revokedFirst) bool { return o.hash == f.hash }), f)
	s.policy.revokedFirst = list[max(0, len(list)-maxRevokedFirst):]
	s.image.bytes += record.Overhead // so that the record of the state is flushed soon
}

// hasAdminToken tells whether a stored token can create others.
func (s *State) hasAdminToken() bool {
	for _, t := range s.policy.tokens {
		if t.Role == AdminRole && t.valid(s.core.Wall) && !t.IsBound() {
			return true
		}
	}
	return false
}

// putToken adds or replaces a token, in the digest and the durable image, too.
func (s *State) putToken(t Token, forgetAt uint64) {
	old, kept := s.policy.tokens[t.ID], &keptToken{t, forgetAt}
	if old != nil {
		s.core.Sum -= old.digest()
		s.countBindings(old, -1)
	}
	s.policy.tokens[t.ID] = kept
	s.core.Sum += kept.digest()
	s.countBindings(kept, 1)
	s.image.tokenChanged(t.ID, old != nil)
}

func (s *State) forgetToken(t *keptToken) {
	if t.RevokedAt != 0 {
		s.policy.trustedFrom = max(s.policy.trustedFrom, t.CreatedAt+1)
	}
	delete(s.policy.tokens, t.ID)
	s.core.Sum -= t.digest()
	s.countBindings(t, -1)
	s.image.tokenChanged(t.ID, true)
}

// forgetOneEndedToken forgets the oldest token that is revoked or expired, if there is one.
func (s *State) forgetOneEndedToken() bool {
	var oldest *keptToken
	for _, t := range s.policy.tokens {
		if !t.valid(s.core.Wall) && (oldest == nil || byCreation(t, oldest) < 0) {
			oldest = t
		}
	}
	if oldest != nil {
		s.forgetToken(oldest)
	}
	return oldest != nil
}

// ageTokens forgets tokens that ended long ago. before is the cluster time before the entry.
// A token expires by the wall time but is forgotten by the cluster time, so that a leader
// whose clock is years ahead destroys none. The order of the map does not matter.
func (s *State) ageTokens(before uint64) {
	if before/ageTokensEvery == s.core.ClusterMS/ageTokensEvery {
		return
	}
	for _, t := range s.policy.tokens {
		switch valid := t.valid(s.core.Wall); {
		case valid && t.forgetAt != 0:
			s.putToken(t.Token, 0)
		case !valid && t.forgetAt == 0:
			s.putToken(t.Token, core.AddMS(s.core.ClusterMS, endedTokenMS))
		case !valid && t.forgetAt <= s.core.ClusterMS:
			s.forgetToken(t)
		}
	}
}

// Policy returns a copy of the tokens and quotas, for a Restoration.
func (s *State) Policy() *Policy {
	p := s.policy
	p.tokens, p.revokedFirst = maps.Clone(p.tokens), slices.Clone(p.revokedFirst)
	p.ticketKeys = maps.Clone(p.ticketKeys)
	return &p
}

// mergePolicy adds the policy of the cluster to a state that was loaded from a backup. The
// cluster's tokens and quotas stay, and a token that either side has revoked is revoked. A
// token that only the backup has is dropped if the cluster may have revoked and forgotten
// it, or if there is no room.
func (s *State) mergePolicy(cluster *Policy) {
	room := MaxTokens - len(cluster.tokens)
	for _, t := range slices.Backward(slices.SortedFunc(maps.Values(s.policy.tokens), byCreation)) {
		switch {
		case cluster.tokens[t.ID] != nil:
		case t.CreatedAt < cluster.trustedFrom || room <= 0:
			s.forgetToken(t)
		default:
			room--
		}
	}
	for id, t := range cluster.tokens {
		if own := s.policy.tokens[id]; own == nil || own.RevokedAt == 0 && !(planted && s.core.Faults.RestoreRevives) {
			s.putToken(t.Token, 0) // the backup has another cluster time; ageTokens begins again
		}
	}
	for _, f := range cluster.revokedFirst {
		s.keepRevokedFirst(f)
	}
	s.policy.trustedFrom = max(s.policy.trustedFrom, cluster.trustedFrom)
	s.policy.quotas, s.policy.maxNamespaces = cluster.quotas, cluster.maxNamespaces
	s.policy.ownerMail = cluster.ownerMail
	s.policy.removedServers = cluster.removedServers
	s.mergeTicketKeys(cluster)
}
