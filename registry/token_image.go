package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// tokenPrefix begins the key of a token's record, which is of KindMeta. The id follows.
const tokenPrefix = "token"

// tokenRecordSize is about the size of a token's record.
const tokenRecordSize = 256

func appendToken(dst []byte, t *Token) []byte {
	dst = record.AppendString(record.AppendString(record.AppendString(dst, t.ID), t.Name), t.Role)
	dst = record.AppendStrings(record.AppendStrings(append(dst, t.Hash[:]...), t.Namespaces), t.IDs)
	dst = binary.AppendVarint(binary.AppendVarint(dst, t.CreatedAt), t.ExpiresAt)
	return binary.AppendVarint(record.AppendString(dst, t.CreatedBy), t.RevokedAt)
}

func (r *reader) token() Token {
	return Token{
		ID: r.Text(), Name: r.Text(), Role: r.Text(), Hash: r.tokenHash(), Namespaces: r.Texts(), IDs: r.Texts(),
		CreatedAt: r.Varint(), ExpiresAt: r.Varint(), CreatedBy: r.Text(), RevokedAt: r.Varint(),
	}
}

// tokenServices reads Token.Services, which is encoded only if it is not empty.
func (r *reader) tokenServices() []string {
	services := r.Texts()
	if len(services) == 0 {
		r.Fail()
	}
	return services
}

func (r *reader) tokenHash() (hash [32]byte) {
	copy(hash[:], r.Next(len(hash)))
	return hash
}

func (t *keptToken) record() []byte {
	dst := append(make([]byte, 0, tokenRecordSize), record.Version)
	dst = binary.AppendUvarint(appendToken(dst, &t.Token), t.forgetAt)
	if len(t.Services) > 0 {
		dst = record.AppendStrings(dst, t.Services)
	}
	return dst
}

func (t *keptToken) digest() uint64 { return digest.MixString(digest.SeedC, string(t.record())) }

// tokenChanged notes that a token was added, replaced or forgotten. If it existed before its
// first change since the last Flush, the durable image has a record of it.
func (m *image) tokenChanged(id string, existed bool) {
	if _, noted := m.tokens[id]; !noted {
		m.tokens[id] = existed
		m.bytes += tokenRecordSize
	}
}

func (f *flushing) putTokens() {
	for id, kept := range f.state.image.tokens {
		if t := f.state.policy.tokens[id]; t != nil {
			f.Put(record.KindMeta, []byte(tokenPrefix+id), t.record())
		} else if kept {
			f.Put(record.KindMeta, []byte(tokenPrefix+id), nil)
		}
	}
}

func (s *State) loadToken(id string, r *reader) error {
	t := &keptToken{Token: r.token(), forgetAt: r.Uvarint()}
	if r.Len() > 0 {
		t.Services = r.tokenServices()
	}
	if err := r.err(); err != nil {
		return err
	}
	if t.ID != id || s.policy.tokens[id] != nil {
		return ErrInconsistent
	}
	s.policy.tokens[id] = t
	s.core.Sum += t.digest()
	s.countBindings(t, 1)
	return nil
}

// appendMeta appends the policy's part of the record of the state: all but the tokens
// themselves.
func (p *Policy) appendMeta(dst []byte, rules uint32) []byte {
	dst = binary.AppendUvarint(p.quotas.append(dst), uint64(len(p.tokens)))
	dst = binary.AppendUvarint(binary.AppendVarint(dst, p.trustedFrom), uint64(len(p.revokedFirst)))
	for _, f := range p.revokedFirst {
		dst = binary.AppendVarint(append(dst, f.hash[:]...), f.at)
	}
	if rules >= NamespaceRules {
		dst = binary.AppendUvarint(dst, uint64(p.maxNamespaces))
	}
	if rules >= TicketRules {
		dst = binary.AppendVarint(binary.AppendUvarint(dst, uint64(len(p.ticketKeys))), p.keysTrustedFrom)
	}
	if rules >= RemovalRules {
		dst = record.AppendStrings(dst, p.removedServers)
	}
	if rules >= SenderRules {
		dst = binary.AppendUvarint(dst, p.ownerMail)
	}
	return dst
}

func (s *State) loadPolicyMeta(r *reader) {
	p := &s.policy
	p.quotas, s.replay.tokens, p.trustedFrom = r.quotas(), r.Uvarint(), r.Varint()
	for range r.Count(len(Token{}.Hash)) {
		p.revokedFirst = append(p.revokedFirst, revokedFirst{r.tokenHash(), r.Varint()})
	}
	if s.core.Rules >= NamespaceRules {
		p.maxNamespaces = r.Uvarint32()
	}
	if s.core.Rules >= TicketRules {
		s.replay.keyRecords, p.keysTrustedFrom = r.Uvarint(), r.Varint()
	}
	if s.core.Rules >= RemovalRules {
		p.removedServers = r.Texts()
	}
	if s.core.Rules >= SenderRules {
		p.ownerMail = r.Uvarint()
	}
}

func (s *State) settleTokens() error {
	if n := len(s.policy.tokens); uint64(n) != s.replay.tokens {
		return fmt.Errorf("%d tokens, %d were kept: %w", n, s.replay.tokens, ErrInconsistent)
	}
	return nil
}
