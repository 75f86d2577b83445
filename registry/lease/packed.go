package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/record"
)

// Packed is one immutable string with the id, the Origin and the Details of a lease, each part
// with its length. Strings that are read from it share its memory.
type Packed string

// Details is the end of a packed string: the address, the tags, the meta, and the ties if any.
type Details string

// Origin has the values that the response to a repeated grant needs. It is kept only for grants
// with an idempotency key.
type Origin struct {
	Key      string // idempotency key
	Replaced uint64 // the epoch that was taken over, 0 for none
}

// Pack returns the packed string of a lease.
func Pack(id string, from Origin, s *Spec) Packed {
	dst := make([]byte, 0, len(id)+len(from.Key)+16+s.detailsSize())
	dst = record.AppendString(record.AppendString(dst, id), from.Key)
	if from.Key != "" {
		dst = binary.AppendUvarint(dst, from.Replaced)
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

// AppendPairs appends the length of a list and its pairs.
func AppendPairs(dst []byte, list []Pair) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, p := range list {
		dst = record.AppendString(record.AppendString(dst, p.Key), p.Value)
	}
	return dst
}

// ReadPairs reads a list of AppendPairs. It returns nil for none.
func ReadPairs(r *record.Reader) []Pair {
	n := r.Count(2)
	if n == 0 {
		return nil
	}
	list := make([]Pair, n)
	for i := range list {
		list[i] = Pair{Key: r.Text(), Value: r.Text()}
	}
	return list
}

// readDetails reads the rest of r as Details, and checks them.
func readDetails(r *record.Reader) Spec {
	s := Spec{Address: r.Text(), Tags: r.Texts(), Meta: ReadPairs(r)}
	if r.Len() > 0 {
		relations := readRelations(r)
		s.setRelations(&relations)
	}
	return s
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

// Origin returns the origin.
func (p Packed) Origin() Origin {
	c := record.Cutter(p)
	c.Text()
	return cutOrigin(&c)
}

func cutOrigin(c *record.Cutter) (from Origin) {
	if from.Key = c.Text(); from.Key != "" {
		from.Replaced = c.Uvarint()
	}
	return from
}

// Details returns the details.
func (p Packed) Details() Details {
	c := record.Cutter(p)
	c.Text()
	cutOrigin(&c)
	return Details(c)
}

// ByTicket reports whether the lease has an owner, and an id that the tickets of this owner may write.
func (p Packed) ByTicket() bool { return ticketid.Matches(p.ID(), p.Details().Relations().Owner) }

// HasAddress reports whether the details, which may be empty, have an address.
func (d Details) HasAddress() bool { return d != "" && d[0] != 0 }

// Relations returns the ties in the details, which may be empty. It does not allocate.
func (d Details) Relations() Relations {
	if d == "" {
		return Relations{}
	}
	c := record.Cutter(d)
	c.Text()
	for n := c.Uvarint(); n > 0; n-- {
		c.Text()
	}
	for n := 2 * c.Uvarint(); n > 0; n-- {
		c.Text()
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
	c.Text()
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
	if ties := CutRelations(&c); (ties.Owner == "" || f(ByOwner, ties.Owner, "")) && ties.IsChild() {
		f(ByParent, ties.Parent.ID, "")
	}
}

// Has reports whether the lease has an attribute.
func (d Details) Has(kind Attribute, key, value string) (found bool) {
	d.Attributes(func(k Attribute, a, b string) bool {
		found = k == kind && a == key && b == value
		return !found
	})
	return found
}

// ConsulMarker is in the meta of a service that was registered through the Consul API. It tells
// the services of an agent, which are children of its machine, from room memberships.
var ConsulMarker = Pair{Key: "registered-by", Value: "consul"}

// IsInstance is lease.Spec.IsInstance for a lease that has a service. It does not allocate.
func (d Details) IsInstance() bool {
	ties := d.Relations()
	return ties.Owner == "" && (!ties.IsChild() || d.Has(ByMeta, ConsulMarker.Key, ConsulMarker.Value))
}
