package policy

import (
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// counts says how many records the persisted state must have.
type counts struct{ tokens, keyRecords uint64 }

// LoadMeta reads what AppendMeta has appended.
func (s *Store) LoadMeta(r *record.Reader) {
	if s.core.Rules < core.TokenRules {
		return
	}

	s.limits.Quotas = ReadQuotas(r)
	s.expected.tokens = r.Uvarint()
	s.trustedFrom = r.Varint()
	for range r.Count(len(Token{}.Hash)) {
		s.revokedFirst = append(s.revokedFirst, revokedFirst{hash: ReadHash(r), at: r.Varint()})
	}

	if s.core.Rules >= core.NamespaceRules {
		s.limits.MaxNamespaces = r.Uvarint32()
	}
	if s.core.Rules >= core.TicketRules {
		s.expected.keyRecords = r.Uvarint()
		s.keysTrustedFrom = r.Varint()
	}
	if s.core.Rules >= core.RemovalRules {
		s.removedServers = r.Texts()
	}
	if s.core.Rules >= core.SenderRules {
		s.limits.OwnerMail = r.Uvarint()
	}
}

// Load adds the record of a token, or of the ticket keys of a namespace.
func (s *Store) Load(kind record.Kind, key []byte, r record.Reader) (bool, error) {
	if kind != record.KindMeta {
		return false, nil
	}
	if id, ok := strings.CutPrefix(string(key), tokenPrefix); ok {
		return true, s.loadToken(id, &r)
	}
	if ns, ok := strings.CutPrefix(string(key), ticketKeysPrefix); ok {
		return true, s.loadTicketKeys(ns, &r)
	}
	return false, nil
}

func (s *Store) loadToken(id string, r *record.Reader) error {
	t := &keptToken{Token: ReadToken(r), forgetAt: r.Uvarint()}
	t.readOptional(r)
	if err := r.Err(); err != nil {
		return err
	}
	if t.ID != id || s.tokens[id] != nil {
		return record.ErrInconsistent
	}

	s.tokens[id] = t
	s.countBindings(t, 1)
	return nil
}

func (s *Store) loadTicketKeys(ns string, r *record.Reader) error {
	var keys []TicketKey
	for range r.Count(8) {
		keys = append(keys, ReadTicketKey(r))
	}
	if err := r.Err(); err != nil {
		return err
	}
	if len(keys) == 0 || keys[0].NS != ns || s.ticketKeys[ns] != nil {
		return record.ErrInconsistent
	}

	s.ticketKeys[ns] = keys
	s.bind(ns, countActive(keys))
	return nil
}

// Loaded checks that no record is missing.
func (s *Store) Loaded() error {
	if n := len(s.tokens); uint64(n) != s.expected.tokens {
		return fmt.Errorf("found %d tokens, expected %d: %w", n, s.expected.tokens, record.ErrInconsistent)
	}
	if n := len(s.ticketKeys); uint64(n) != s.expected.keyRecords {
		return fmt.Errorf("found ticket keys of %d namespaces, expected %d: %w", n, s.expected.keyRecords, record.ErrInconsistent)
	}
	return nil
}

// Digest computes the sum of the hashes of all tokens and ticket keys.
func (s *Store) Digest() (sum uint64) {
	for _, t := range s.tokens {
		sum += t.digest()
	}
	for _, keys := range s.ticketKeys {
		sum += digestTicketKeys(keys)
	}
	return sum
}
