package policy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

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

// IsBound reports whether the token is bound to namespaces, ids or services.
func (t *Token) IsBound() bool { return len(t.Namespaces)+len(t.IDs)+len(t.Services) > 0 }

// Expired reports whether the token has expired at a wall time.
func (t *Token) Expired(wall int64) bool { return t.ExpiresAt != 0 && wall >= t.ExpiresAt }

func (t *Token) valid(wall int64) bool { return t.RevokedAt == 0 && !t.Expired(wall) }

// keptToken is a token in the state. It is never changed, only replaced.
type keptToken struct {
	Token
	forgetAt uint64 // cluster time; 0 while the token is valid
}

// revokedFirst is the revocation of a first token; see RevokeFirstTokens.
type revokedFirst struct {
	hash [32]byte
	at   int64 // Unix milliseconds
}

// CreateToken adds a token, with the time of the entry as CreatedAt and without RevokedAt.
func (s *Store) CreateToken(t Token) core.Code {
	old := s.tokens[t.ID]
	switch {
	case old != nil && old.Hash == t.Hash:
		return core.Duplicate
	case old != nil:
		return core.Taken
	}
	if len(s.tokens) >= MaxTokens && !s.forgetOneEndedToken() {
		return core.TooManyTokens
	}

	t.CreatedAt = s.core.Wall
	t.RevokedAt = 0
	s.putToken(t, 0)
	return core.OK
}

// RevokeToken revokes the token with an id.
func (s *Store) RevokeToken(id string) core.Code {
	t, known := s.Token(id)
	switch {
	case !known:
		return core.NotFound
	case t.RevokedAt != 0:
		return core.Duplicate
	}

	t.RevokedAt = max(1, s.core.Wall)
	s.putToken(t, core.AddMS(s.core.ClusterMS, endedTokenMS))
	return core.OK
}

// Token returns the token with an id, which may be revoked or expired. It does not allocate.
func (r *Reader) Token(id string) (Token, bool) {
	if t := r.tokens[id]; t != nil {
		return t.Token, true
	}
	return Token{}, false
}

// Tokens returns all kept tokens, oldest first.
func (r *Reader) Tokens() []Token {
	list := make([]Token, 0, len(r.tokens))
	for _, t := range slices.SortedFunc(maps.Values(r.tokens), byCreation) {
		list = append(list, t.Token)
	}
	return list
}

func byCreation(a, b *keptToken) int {
	return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.ID, b.ID))
}

// TokenExpiry says when a token expires, in Unix milliseconds.
type TokenExpiry struct {
	ID string
	At int64
}

// TokenExpiries returns the tokens that have an expiry and are not revoked, in no particular order.
func (r *Reader) TokenExpiries() (list []TokenExpiry) {
	for _, t := range r.tokens {
		if t.ExpiresAt != 0 && t.RevokedAt == 0 {
			list = append(list, TokenExpiry{ID: t.ID, At: t.ExpiresAt})
		}
	}
	return list
}

// FirstTokenRevokedAt returns when the first token with a hash was revoked, or 0.
func (r *Reader) FirstTokenRevokedAt(hash [32]byte) int64 {
	for _, f := range r.revokedFirst {
		if f.hash == hash {
			return f.at
		}
	}
	return 0
}

// FirstTokenRevoked reports whether the first token with a hash was revoked.
func (r *Reader) FirstTokenRevoked(hash [32]byte) bool {
	return r.FirstTokenRevokedAt(hash) != 0
}

// RevokeFirstTokens revokes the first tokens with these hashes. A first token is derived from a secret
// and is not stored.
func (s *Store) RevokeFirstTokens(hashes [][32]byte) core.Code {
	isValid := func(hash [32]byte) bool { return !s.FirstTokenRevoked(hash) }
	if !slices.ContainsFunc(hashes, isValid) {
		return core.Duplicate
	}
	if !s.hasAdminToken() {
		return core.NoOtherAdmin
	}

	now := max(1, s.core.Wall)
	for _, hash := range hashes {
		at := cmp.Or(s.FirstTokenRevokedAt(hash), now)
		s.keepRevokedFirst(revokedFirst{hash: hash, at: at})
	}
	return core.OK
}

// keepRevokedFirst puts a first token at the end of the revoked ones. A revocation names all
// secrets that are in use, so only the tokens of retired secrets drop out at the front.
func (s *Store) keepRevokedFirst(f revokedFirst) {
	list := slices.DeleteFunc(s.revokedFirst, func(o revokedFirst) bool { return o.hash == f.hash })
	list = append(list, f)
	s.revokedFirst = list[max(0, len(list)-maxRevokedFirst):]
	s.unflushed.bytes += record.Overhead // so that the meta record is flushed soon
}

// hasAdminToken reports whether a stored token can create others.
func (s *Store) hasAdminToken() bool {
	for _, t := range s.tokens {
		if t.Role == AdminRole && t.valid(s.core.Wall) && !t.IsBound() {
			return true
		}
	}
	return false
}

// putToken adds or replaces a token. It updates the digest, and marks the token for the next Flush.
func (s *Store) putToken(t Token, forgetAt uint64) {
	old := s.tokens[t.ID]
	if old != nil {
		s.core.Sum -= old.digest()
		s.countBindings(old, -1)
	}

	kept := &keptToken{Token: t, forgetAt: forgetAt}
	s.tokens[t.ID] = kept
	s.core.Sum += kept.digest()
	s.countBindings(kept, 1)
	s.unflushed.tokenChanged(t.ID, old != nil)
}

func (s *Store) forgetToken(t *keptToken) {
	if t.RevokedAt != 0 {
		s.trustedFrom = max(s.trustedFrom, t.CreatedAt+1)
	}

	delete(s.tokens, t.ID)
	s.core.Sum -= t.digest()
	s.countBindings(t, -1)
	s.unflushed.tokenChanged(t.ID, true)
}

// forgetOneEndedToken forgets the oldest token that is revoked or expired, if there is one.
func (s *Store) forgetOneEndedToken() bool {
	var oldest *keptToken
	for _, t := range s.tokens {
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
func (s *Store) ageTokens(before uint64) {
	if before/ageTokensEvery == s.core.ClusterMS/ageTokensEvery {
		return
	}

	for _, t := range s.tokens {
		valid := t.valid(s.core.Wall)
		switch {
		case valid && t.forgetAt != 0:
			s.putToken(t.Token, 0)
		case !valid && t.forgetAt == 0:
			s.putToken(t.Token, core.AddMS(s.core.ClusterMS, endedTokenMS))
		case !valid && t.forgetAt <= s.core.ClusterMS:
			s.forgetToken(t)
		}
	}
}

// countBindings adds a token to s.bindings (delta 1), or removes it (delta -1).
func (s *Store) countBindings(t *keptToken, delta int) {
	if t.RevokedAt != 0 {
		return
	}
	for _, ns := range t.Namespaces {
		s.bind(ns, delta)
	}
}
