package registry

import (
	"encoding/binary"
	"fmt"
)

// tokenPrefix begins the key of a token's record, which is of KindMeta. The id follows.
const tokenPrefix = "token"

// tokenRecordSize is about the size of a token's record.
const tokenRecordSize = 256

func appendToken(dst []byte, t *Token) []byte {
	dst = appendString(appendString(appendString(dst, t.ID), t.Name), t.Role)
	dst = appendStrings(appendStrings(append(dst, t.Hash[:]...), t.Namespaces), t.IDs)
	dst = binary.AppendVarint(binary.AppendVarint(dst, t.CreatedAt), t.ExpiresAt)
	return binary.AppendVarint(appendString(dst, t.CreatedBy), t.RevokedAt)
}

func (r *reader) token() Token {
	return Token{
		ID: r.string(), Name: r.string(), Role: r.string(), Hash: r.tokenHash(), Namespaces: r.strings(), IDs: r.strings(),
		CreatedAt: r.varint(), ExpiresAt: r.varint(), CreatedBy: r.string(), RevokedAt: r.varint(),
	}
}

// tokenServices reads Token.Services, which is encoded only if it is not empty.
func (r *reader) tokenServices() []string {
	services := r.strings()
	if len(services) == 0 {
		r.fail()
	}
	return services
}

func (r *reader) tokenHash() (hash [32]byte) {
	if len(r.data) < len(hash) {
		r.fail()
	}
	r.data = r.data[copy(hash[:], r.data):]
	return hash
}

func (t *keptToken) record() []byte {
	dst := append(make([]byte, 0, tokenRecordSize), imageVersion)
	dst = binary.AppendUvarint(appendToken(dst, &t.Token), t.forgetAt)
	if len(t.Services) > 0 {
		dst = appendStrings(dst, t.Services)
	}
	return dst
}

func (t *keptToken) digest() uint64 { return mixString(hashC, string(t.record())) }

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
			f.put(KindMeta, []byte(tokenPrefix+id), t.record())
		} else if kept {
			f.put(KindMeta, []byte(tokenPrefix+id), nil)
		}
	}
}

func (s *State) loadToken(id string, r *reader) error {
	t := &keptToken{Token: r.token(), forgetAt: r.uvarint()}
	if len(r.data) > 0 {
		t.Services = r.tokenServices()
	}
	if err := r.err(); err != nil {
		return err
	}
	if t.ID != id || s.policy.tokens[id] != nil {
		return ErrInconsistent
	}
	s.policy.tokens[id] = t
	s.sum += t.digest()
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
		dst = appendStrings(dst, p.removedServers)
	}
	if rules >= SenderRules {
		dst = binary.AppendUvarint(dst, p.ownerMail)
	}
	return dst
}

func (s *State) loadPolicyMeta(r *reader) {
	p := &s.policy
	p.quotas, s.replay.tokens, p.trustedFrom = r.quotas(), r.uvarint(), r.varint()
	for range r.count(len(Token{}.Hash)) {
		p.revokedFirst = append(p.revokedFirst, revokedFirst{r.tokenHash(), r.varint()})
	}
	if s.rules >= NamespaceRules {
		p.maxNamespaces = r.uvarint32()
	}
	if s.rules >= TicketRules {
		s.replay.keyRecords, p.keysTrustedFrom = r.uvarint(), r.varint()
	}
	if s.rules >= RemovalRules {
		p.removedServers = r.strings()
	}
	if s.rules >= SenderRules {
		p.ownerMail = r.uvarint()
	}
}

func (s *State) settleTokens() error {
	if n := len(s.policy.tokens); uint64(n) != s.replay.tokens {
		return fmt.Errorf("%d tokens, %d were kept: %w", n, s.replay.tokens, ErrInconsistent)
	}
	return nil
}
