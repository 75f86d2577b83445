package leases

import (
	"encoding/binary"
	"slices"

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

// Content is a registry.Spec without its service.
type Content struct {
	Address string
	Port    uint16 // not packed
	Tags    []string
	Meta    []Pair
	Ties    Ties
}

// Pair is one entry of a lease's meta.
type Pair struct{ Key, Value string }

// Pack returns the packed string of a lease.
func Pack(id string, from Origin, c *Content) Packed {
	dst := make([]byte, 0, len(id)+len(from.Key)+16+c.size())
	dst = record.AppendString(record.AppendString(dst, id), from.Key)
	if from.Key != "" {
		dst = binary.AppendUvarint(dst, from.Replaced)
	}
	return Packed(c.appendDetails(dst))
}

// Details returns the packed content.
func (c *Content) Details() Details { return Details(c.appendDetails(nil)) }

// size returns about how many bytes appendDetails appends.
func (c *Content) size() int {
	n := len(c.Address) + c.Ties.Size()
	for _, tag := range c.Tags {
		n += len(tag) + 2
	}
	for _, p := range c.Meta {
		n += len(p.Key) + len(p.Value) + 4
	}
	return n
}

func (c *Content) appendDetails(dst []byte) []byte {
	return c.Ties.Append(AppendPairs(record.AppendStrings(record.AppendString(dst, c.Address), c.Tags), c.Meta))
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

// ReadDetails reads the rest of r as Details, and checks them.
func ReadDetails(r *record.Reader) Content {
	c := Content{Address: r.Text(), Tags: r.Texts(), Meta: ReadPairs(r)}
	if r.Len() > 0 {
		c.Ties = ReadTies(r)
	}
	return c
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
func (p Packed) ByTicket() bool { return ticketid.Matches(p.ID(), p.Details().Ties().Owner) }

// Unpack returns the address, and the tags and the meta in the memory of the given slices.
// ties is empty if the lease has none; otherwise pass it to CutTies.
func (d Details) Unpack(tags []string, meta []Pair) (address string, _ []string, _ []Pair, ties record.Cutter) {
	c := record.Cutter(d)
	address = c.Text()
	n := int(c.Uvarint())
	tags = slices.Grow(tags[:0], n)
	for range n {
		tags = append(tags, c.Text())
	}
	n = int(c.Uvarint())
	meta = slices.Grow(meta[:0], n)
	for range n {
		meta = append(meta, Pair{Key: c.Text(), Value: c.Text()})
	}
	return address, tags, meta, c
}

// HasAddress reports whether the details, which may be empty, have an address.
func (d Details) HasAddress() bool { return d != "" && d[0] != 0 }

// Ties returns the ties in the details, which may be empty. It does not allocate.
func (d Details) Ties() Ties {
	if d == "" {
		return Ties{}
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
		return Ties{}
	}
	return CutTies(&c)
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
	if ties := CutTies(&c); (ties.Owner == "" || f(ByOwner, ties.Owner, "")) && ties.IsChild() {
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

// IsInstance is registry.Spec.IsInstance for a lease that has a service. It does not allocate.
func (d Details) IsInstance() bool {
	ties := d.Ties()
	return ties.Owner == "" && (!ties.IsChild() || d.Has(ByMeta, ConsulMarker.Key, ConsulMarker.Value))
}
