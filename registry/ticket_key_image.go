package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// ticketKeysPrefix begins the key of the record that has all ticket keys of a namespace. It is of
// KindMeta, and the namespace follows.
const ticketKeysPrefix = "ticketkeys"

// ticketKeySize is about the size of an encoded key.
const ticketKeySize = 192

func (k *TicketKey) append(dst []byte) []byte {
	for _, text := range [...]string{k.ID, k.NS, k.Name, k.Algorithm, k.Public, k.CreatedBy} {
		dst = record.AppendString(dst, text)
	}
	return binary.AppendVarint(binary.AppendVarint(dst, k.CreatedAt), k.RevokedAt)
}

func (r *reader) ticketKey() TicketKey {
	return TicketKey{
		ID: r.Text(), NS: r.Text(), Name: r.Text(), Algorithm: r.Text(), Public: r.Text(), CreatedBy: r.Text(),
		CreatedAt: r.Varint(), RevokedAt: r.Varint(),
	}
}

func ticketKeysRecord(keys []TicketKey) []byte {
	dst := binary.AppendUvarint(append(make([]byte, 0, len(keys)*ticketKeySize), record.Version), uint64(len(keys)))
	for i := range keys {
		dst = keys[i].append(dst)
	}
	return dst
}

func digestTicketKeys(keys []TicketKey) uint64 {
	return digest.MixString(digest.SeedC, string(ticketKeysRecord(keys)))
}

// setTicketKeys replaces the keys of a namespace, in the durable image, too.
func (s *State) setTicketKeys(ns string, keys []TicketKey) {
	if _, noted := s.image.ticketKeys[ns]; !noted {
		s.image.ticketKeys[ns] = len(s.policy.ticketKeys[ns]) > 0
		s.image.bytes += record.Overhead + len(keys)*ticketKeySize
	}
	s.indexTicketKeys(ns, keys)
}

// indexTicketKeys replaces the keys of a namespace in the policy, the digest and the bindings.
func (s *State) indexTicketKeys(ns string, keys []TicketKey) {
	old := s.policy.ticketKeys[ns]
	if len(old) > 0 {
		s.core.Sum -= digestTicketKeys(old)
		delete(s.policy.ticketKeys, ns)
	}
	if len(keys) > 0 {
		s.core.Sum += digestTicketKeys(keys)
		s.policy.ticketKeys[ns] = keys
	}
	if s.bindings[ns] += countActive(keys) - countActive(old); s.bindings[ns] == 0 {
		delete(s.bindings, ns)
	}
}

func (f *flushing) putTicketKeys() {
	for ns, stored := range f.state.image.ticketKeys {
		if keys := f.state.policy.ticketKeys[ns]; len(keys) > 0 {
			f.Put(record.KindMeta, []byte(ticketKeysPrefix+ns), ticketKeysRecord(keys))
		} else if stored {
			f.Put(record.KindMeta, []byte(ticketKeysPrefix+ns), nil)
		}
	}
}

func (s *State) loadTicketKeys(ns string, r *reader) error {
	var keys []TicketKey
	for range r.Count(8) {
		keys = append(keys, r.ticketKey())
	}
	if err := r.err(); err != nil {
		return err
	}
	if len(keys) == 0 || keys[0].NS != ns || s.policy.ticketKeys[ns] != nil {
		return ErrInconsistent
	}
	s.indexTicketKeys(ns, keys)
	return nil
}

func (s *State) settleTicketKeys() error {
	if n := len(s.policy.ticketKeys); uint64(n) != s.replay.keyRecords {
		return fmt.Errorf("ticket keys of %d namespaces, %d were kept: %w", n, s.replay.keyRecords, ErrInconsistent)
	}
	return nil
}
