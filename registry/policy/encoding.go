package policy

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// The approximate sizes of an encoded token and ticket key.
const (
	tokenRecordSize = 256
	ticketKeySize   = 192
)

// Append appends a token without the fields of AppendOptional.
func (t *Token) Append(dst []byte) []byte {
	dst = record.AppendString(dst, t.ID)
	dst = record.AppendString(dst, t.Name)
	dst = record.AppendString(dst, t.Role)
	dst = append(dst, t.Hash[:]...)
	dst = record.AppendStrings(dst, t.Namespaces)
	dst = record.AppendStrings(dst, t.IDs)
	dst = binary.AppendVarint(dst, t.CreatedAt)
	dst = binary.AppendVarint(dst, t.ExpiresAt)
	dst = record.AppendString(dst, t.CreatedBy)
	return binary.AppendVarint(dst, t.RevokedAt)
}

// ReadToken reads what Token.Append has appended.
func ReadToken(r *record.Reader) Token {
	return Token{
		ID:         r.Text(),
		Name:       r.Text(),
		Role:       r.Text(),
		Hash:       ReadHash(r),
		Namespaces: r.Texts(),
		IDs:        r.Texts(),
		CreatedAt:  r.Varint(),
		ExpiresAt:  r.Varint(),
		CreatedBy:  r.Text(),
		RevokedAt:  r.Varint(),
	}
}

// AppendOptional appends Services and SendTo. It omits empty lists at the end.
func (t *Token) AppendOptional(dst []byte) []byte {
	if len(t.Services)+len(t.SendTo) > 0 {
		dst = record.AppendStrings(dst, t.Services)
	}
	if len(t.SendTo) > 0 {
		dst = record.AppendStrings(dst, t.SendTo)
	}
	return dst
}

// readOptional reads what AppendOptional has appended at the end of a record.
func (t *Token) readOptional(r *record.Reader) {
	if r.Len() == 0 {
		return
	}

	t.Services = r.Texts()
	if r.Len() > 0 || len(t.Services) == 0 {
		t.SendTo = ReadNonEmpty(r)
	}
}

// ReadNonEmpty reads the last list of AppendOptional, which cannot be empty.
func ReadNonEmpty(r *record.Reader) []string {
	list := r.Texts()
	if len(list) == 0 {
		r.Fail()
	}
	return list
}

// ReadHash reads the hash of a token.
func ReadHash(r *record.Reader) (hash [32]byte) {
	copy(hash[:], r.Next(len(hash)))
	return hash
}

func (t *keptToken) record() []byte {
	dst := make([]byte, 0, tokenRecordSize)
	dst = append(dst, record.Version)
	dst = t.Append(dst)
	dst = binary.AppendUvarint(dst, t.forgetAt)
	return t.AppendOptional(dst)
}

func (t *keptToken) digest() uint64 { return digest.MixString(digest.SeedC, string(t.record())) }

// Append appends a key.
func (k *TicketKey) Append(dst []byte) []byte {
	for _, text := range [...]string{k.ID, k.NS, k.Name, k.Algorithm, k.Public, k.CreatedBy} {
		dst = record.AppendString(dst, text)
	}
	dst = binary.AppendVarint(dst, k.CreatedAt)
	return binary.AppendVarint(dst, k.RevokedAt)
}

// ReadTicketKey reads what TicketKey.Append has appended.
func ReadTicketKey(r *record.Reader) TicketKey {
	return TicketKey{
		ID:        r.Text(),
		NS:        r.Text(),
		Name:      r.Text(),
		Algorithm: r.Text(),
		Public:    r.Text(),
		CreatedBy: r.Text(),
		CreatedAt: r.Varint(),
		RevokedAt: r.Varint(),
	}
}

func ticketKeysRecord(keys []TicketKey) []byte {
	dst := make([]byte, 0, len(keys)*ticketKeySize)
	dst = append(dst, record.Version)
	dst = binary.AppendUvarint(dst, uint64(len(keys)))
	for i := range keys {
		dst = keys[i].Append(dst)
	}
	return dst
}

func digestTicketKeys(keys []TicketKey) uint64 {
	if len(keys) == 0 {
		return 0
	}
	return digest.MixString(digest.SeedC, string(ticketKeysRecord(keys)))
}

// Append appends the quotas.
func (q Quotas) Append(dst []byte) []byte {
	return record.AppendUvarints(dst, uint64(q.Leases), q.MailBytes)
}

// ReadQuotas reads what Quotas.Append has appended.
func ReadQuotas(r *record.Reader) Quotas {
	return Quotas{Leases: r.Uvarint32(), MailBytes: r.Uvarint()}
}
