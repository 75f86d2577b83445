package policy

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// The records are of record.KindMeta. Their keys begin with these prefixes.
const (
	tokenPrefix      = "token"      // and the id of the token
	ticketKeysPrefix = "ticketkeys" // and a namespace; the record has all its keys
)

// changes lists the records that changed since the last Flush. A value is true if the record existed
// before its first change, so that the persisted state has it.
type changes struct {
	tokens     map[string]bool // by id
	ticketKeys map[string]bool // by namespace
	bytes      int
}

func newChanges() changes {
	return changes{tokens: make(map[string]bool), ticketKeys: make(map[string]bool)}
}

func (c *changes) tokenChanged(id string, existed bool) {
	if _, noted := c.tokens[id]; !noted {
		c.tokens[id] = existed
		c.bytes += tokenRecordSize
	}
}

func (c *changes) ticketKeysChanged(ns string, existed bool, keys int) {
	if _, noted := c.ticketKeys[ns]; !noted {
		c.ticketKeys[ns] = existed
		c.bytes += record.Overhead + keys*ticketKeySize
	}
}

// Flush writes the tokens and ticket keys that changed.
func (s *Store) Flush(w *record.Writer) {
	for id, stored := range s.unflushed.tokens {
		if t := s.tokens[id]; t != nil {
			w.Put(record.KindMeta, []byte(tokenPrefix+id), t.record())
		} else if stored {
			w.Put(record.KindMeta, []byte(tokenPrefix+id), nil)
		}
	}

	for ns, stored := range s.unflushed.ticketKeys {
		if keys := s.ticketKeys[ns]; len(keys) > 0 {
			w.Put(record.KindMeta, []byte(ticketKeysPrefix+ns), ticketKeysRecord(keys))
		} else if stored {
			w.Put(record.KindMeta, []byte(ticketKeysPrefix+ns), nil)
		}
	}

	s.unflushed = newChanges()
}

// FlushSize returns about how many bytes Flush would write.
func (s *Store) FlushSize() int { return s.unflushed.bytes }

// AppendMeta appends the fields that have no record of their own, and how many records of tokens and
// ticket keys there are.
func (s *Store) AppendMeta(dst []byte) []byte {
	if s.core.Rules < core.TokenRules {
		return dst
	}

	dst = s.limits.Quotas.Append(dst)
	dst = binary.AppendUvarint(dst, uint64(len(s.tokens)))
	dst = binary.AppendVarint(dst, s.trustedFrom)
	dst = binary.AppendUvarint(dst, uint64(len(s.revokedFirst)))
	for _, f := range s.revokedFirst {
		dst = append(dst, f.hash[:]...)
		dst = binary.AppendVarint(dst, f.at)
	}

	if s.core.Rules >= core.NamespaceRules {
		dst = binary.AppendUvarint(dst, uint64(s.limits.MaxNamespaces))
	}
	if s.core.Rules >= core.TicketRules {
		dst = binary.AppendUvarint(dst, uint64(len(s.ticketKeys)))
		dst = binary.AppendVarint(dst, s.keysTrustedFrom)
	}
	if s.core.Rules >= core.RemovalRules {
		dst = record.AppendStrings(dst, s.removedServers)
	}
	if s.core.Rules >= core.SenderRules {
		dst = binary.AppendUvarint(dst, s.limits.OwnerMail)
	}
	return dst
}
