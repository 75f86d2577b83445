package lease

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/record"
)

// Packed is one immutable string with the id, the Origin and the Details of a lease, each part
// with its length. Strings that are read from it share its memory.
type Packed string

// Details is the end of a packed string: the address, the tags, the meta, and the relations if any.
type Details string

// Origin has the values that the response to a repeated grant needs. It is kept only for grants
// with an idempotency key.
type Origin struct {
	Key      string // idempotency key
	Replaced uint64 // the epoch that was taken over, 0 for none
}

// Pack returns the packed string of a lease.
func Pack(id string, origin Origin, s *Spec) Packed {
	dst := make([]byte, 0, len(id)+len(origin.Key)+16+s.detailsSize())
	dst = record.AppendString(dst, id)
	dst = record.AppendString(dst, origin.Key)
	if origin.Key != "" {
		dst = binary.AppendUvarint(dst, origin.Replaced)
	}
	return Packed(s.appendDetails(dst))
}

// Details packs all fields except Service and Port.
func (s *Spec) Details() Details { return Details(s.appendDetails(nil)) }

// detailsSize returns about how many bytes appendDetails appends.
func (s *Spec) detailsSize() int {
	relations := s.Relations()
	return len(s.Address) + record.StringsSize(s.Tags) + PairsSize(s.Meta) + relations.Size()
}

func (s *Spec) appendDetails(dst []byte) []byte {
	dst = record.AppendString(dst, s.Address)
	dst = record.AppendStrings(dst, s.Tags)
	dst = AppendPairs(dst, s.Meta)

	relations := s.Relations()
	return relations.Append(dst)
}

// readDetails reads the rest of r as Details, and checks them.
func readDetails(r *record.Reader) Spec {
	s := Spec{
		Address: r.Text(),
		Tags:    r.Texts(),
		Meta:    ReadPairs(r),
	}
	if r.Len() > 0 {
		relations := readRelations(r)
		s.setRelations(&relations)
	}
	return s
}

// Unpack sets all fields except Service and Port, and reuses the slices of s.
func (s *Spec) Unpack(d Details) {
	c := record.Cutter(d)
	s.Address = c.Text()

	n := int(c.Uvarint())
	s.Tags = slices.Grow(s.Tags[:0], n)
	for range n {
		s.Tags = append(s.Tags, c.Text())
	}

	n = int(c.Uvarint())
	s.Meta = slices.Grow(s.Meta[:0], n)
	for range n {
		s.Meta = append(s.Meta, Pair{Key: c.Text(), Value: c.Text()})
	}

	var relations Relations
	if c != "" {
		relations = CutRelations(&c)
	}
	s.setRelations(&relations)
}

// ID returns the id. It is fast for ids below 128 bytes, since every comparison in an index
// needs it.
func (p Packed) ID() string {
	if len(p) > 0 && p[0] < 0x80 {
		return string(p[1 : 1+p[0]])
	}
	c := record.Cutter(p)
	return c.Text()
}

// Origin returns the origin of the grant.
func (p Packed) Origin() Origin {
	c := record.Cutter(p)
	c.Text() // id
	return cutOrigin(&c)
}

func cutOrigin(c *record.Cutter) (origin Origin) {
	origin.Key = c.Text()
	if origin.Key != "" {
		origin.Replaced = c.Uvarint()
	}
	return origin
}

// Details returns the details.
func (p Packed) Details() Details {
	c := record.Cutter(p)
	c.Text() // id
	cutOrigin(&c)
	return Details(c)
}

// ByTicket reports whether the lease has an owner, and an id that the tickets of this owner may write.
func (p Packed) ByTicket() bool { return ticketid.Matches(p.ID(), p.Details().Relations().Owner) }

// HasAddress reports whether the details, which may be empty, have an address.
func (d Details) HasAddress() bool { return d != "" && d[0] != 0 }

// Relations returns the relations in the details, which may be empty. It does not allocate.
func (d Details) Relations() Relations {
	if d == "" {
		return Relations{}
	}

	c := record.Cutter(d)
	c.Text() // address
	for n := c.Uvarint(); n > 0; n-- {
		c.Text() // tag
	}
	for n := 2 * c.Uvarint(); n > 0; n-- {
		c.Text() // key or value of the meta
	}

	if c == "" {
		return Relations{}
	}
	return CutRelations(&c)
}

// Attributes calls f with every meta pair, and with every tag, the owner and the id of the parent
// (in key, with value ""), until f returns false.
func (d Details) Attributes(f func(kind Attribute, key, value string) bool) {
	c := record.Cutter(d)
	c.Text() // address
	for n := c.Uvarint(); n > 0; n-- {
		if !f(ByTag, c.Text(), "") {
			return
		}
	}
	for n := c.Uvarint(); n > 0; n-- {
		if !f(ByMeta, c.Text(), c.Text()) {
			return
		}
	}
	if c == "" {
		return
	}

	relations := CutRelations(&c)
	if relations.Owner != "" && !f(ByOwner, relations.Owner, "") {
		return
	}
	if relations.IsChild() {
		f(ByParent, relations.Parent.ID, "")
	}
}

// Has reports whether the lease has an attribute.
func (d Details) Has(kind Attribute, key, value string) (found bool) {
	d.Attributes(func(otherKind Attribute, otherKey, otherValue string) bool {
		found = otherKind == kind && otherKey == key && otherValue == value
		return !found
	})
	return found
}
