package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// packed is one immutable string with the id, the origin and the details of a lease, each part
// with its length. Strings that are read from it share its memory.
type packed string

// details is the end of a packed string: the address, the tags, the meta, and the ties if any.
type details string

// origin is what a repeated Grant with the same Idempotency-Key needs for its answer. It is
// kept only for grants with a key.
type origin struct {
	key      string // idempotency key
	replaced uint64 // the epoch that was taken over, 0 for none
}

func pack(id string, from origin, spec *Spec) packed {
	size := len(id) + len(from.key) + len(spec.Address) + 16 + stringsSize(spec.Tags) + pairsSize(spec.Meta) + tiesSize(spec)
	b := make([]byte, 0, size)
	return packed(appendDetails(appendOrigin(record.AppendString(b, id), from), spec))
}

func appendDetails(dst []byte, spec *Spec) []byte {
	return appendTies(appendPairs(record.AppendStrings(record.AppendString(dst, spec.Address), spec.Tags), spec.Meta), spec)
}

// id returns the id. It is fast for ids below 128 bytes, since every comparison in an index
// needs it.
func (p packed) id() string {
	if len(p) > 0 && p[0] < 0x80 {
		return string(p[1 : 1+p[0]])
	}
	c := cutter(p)
	return c.string()
}

func (p packed) origin() origin {
	c := cutter(p)
	c.string()
	return c.origin()
}

func (p packed) details() details {
	c := cutter(p)
	c.string()
	c.origin()
	return details(c)
}

// unpack writes the details to spec, and reuses its slices.
func (p packed) unpack(spec *Spec) { p.details().unpack(spec) }

func (d details) unpack(spec *Spec) {
	c := cutter(d)
	spec.Address = c.string()
	n := int(c.uvarint())
	spec.Tags = slices.Grow(spec.Tags[:0], n)
	for range n {
		spec.Tags = append(spec.Tags, c.string())
	}
	n = int(c.uvarint())
	spec.Meta = slices.Grow(spec.Meta[:0], n)
	for range n {
		spec.Meta = append(spec.Meta, Pair{Key: c.string(), Value: c.string()})
	}
	c.ties(spec)
}

// attributes calls f with every meta pair, and with every tag, the owner and the id of the parent
// (in key, with value ""), until f returns false.
func (d details) attributes(f func(kind attribute, key, value string) bool) {
	c := cutter(d)
	c.string()
	for n := c.uvarint(); n > 0; n-- {
		if !f(byTag, c.string(), "") {
			return
		}
	}
	for n := c.uvarint(); n > 0; n-- {
		if !f(byMeta, c.string(), c.string()) {
			return
		}
	}
	if len(c) == 0 {
		return
	}
	var ties Spec
	c.ties(&ties)
	if (ties.Owner == "" || f(byOwner, ties.Owner, "")) && ties.IsChild() {
		f(byParent, ties.Parent.ID, "")
	}
}

// has tells whether the lease has an attribute.
func (d details) has(kind attribute, key, value string) (found bool) {
	d.attributes(func(k attribute, a, b string) bool {
		found = k == kind && a == key && b == value
		return !found
	})
	return found
}

// cutter reads the parts of a packed string without copying. It does not check its input.
type cutter string

func (c *cutter) uvarint() uint64 {
	var v uint64
	for i := 0; ; i++ {
		b := (*c)[i]
		v |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			*c = (*c)[i+1:]
			return v
		}
	}
}

func (c *cutter) varint() int64 {
	u := c.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

func (c *cutter) string() string {
	n := c.uvarint()
	s := string((*c)[:n])
	*c = (*c)[n:]
	return s
}

func (c *cutter) origin() (from origin) {
	if from.key = c.string(); from.key != "" {
		from.replaced = c.uvarint()
	}
	return from
}
