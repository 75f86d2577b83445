package history

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// The attributes that a BlockFilter has beside those of the lease table.
const (
	byID     = lease.LastAttribute + 1 + iota
	byPrefix // the first 1, 2, 4, 8 and so on bytes of the id
	byType   // of the event

	lastAttribute = byType
)

// Values of byType, beside the names of event types.
const (
	typeDied     = "died"
	typeCritical = "critical"
)

// nameSeed keeps clients from choosing names that collide. No replicated state depends on it.
var nameSeed = maphash.MakeSeed()

func filterKey(ns, value string) uint32 {
	return uint32(digest.Mix(maphash.String(nameSeed, ns), maphash.String(nameSeed, value)))
}

// appendKeys appends the keys of an attribute, for the lease before the event and after it.
func (e eventRecord) appendKeys(dst []uint32, kind lease.Attribute) []uint32 {
	c := record.Cutter(e)
	c.Uvarint() // cluster time
	c.Varint()  // wall time
	ns := c.Text()
	id := c.Text()
	add := func(of lease.Attribute, value string) {
		if of == kind {
			dst = append(dst, filterKey(ns, value))
		}
	}

	add(lease.ByNamespace, "")
	for n := 1; n <= len(id) && kind == byPrefix; n *= 2 {
		add(byPrefix, id[:n])
	}
	add(byID, id)
	if kind == lease.ByNamespace || kind == byID || kind == byPrefix {
		return dst
	}

	t, carried, presence := cutFlags(&c)
	add(byType, t.String())
	if t == EventExpired || t == EventEvicted || presence&presenceFailed != 0 {
		add(byType, typeDied)
	}

	specAttributes(&c, add)
	hasTwoSpecs := carried&(eventLease|eventBefore|eventSameSpec) == eventLease|eventBefore
	if hasTwoSpecs {
		outlineLease(&c, new(Change), new(Outline)) // skips to the second Spec
		specAttributes(&c, add)
	}
	return dst
}

// specAttributes reads what lease.AppendSpec wrote, and calls add for each attribute.
func specAttributes(c *record.Cutter, add func(lease.Attribute, string)) {
	add(lease.ByService, c.Text())
	c.Text() // address
	port := c.Uvarint()
	for n := c.Uvarint(); n > 0; n-- {
		add(lease.ByTag, c.Text())
	}
	for n := 2 * c.Uvarint(); n > 0; n-- {
		c.Text() // a key or a value of the metadata
	}
	if port < lease.PortWithRelations {
		return
	}

	relations := lease.CutRelations(c)
	add(lease.ByOwner, relations.Owner)
	add(lease.ByParent, relations.Parent.ID)
	if relations.Check.Critical {
		add(byType, typeCritical)
	}
}

func (b *eventBlock) appendKeys(dst []uint32, kind lease.Attribute) []uint32 {
	for i := range b.events {
		if e := b.events[i].record; e != "" { // else it is forgotten
			dst = e.appendKeys(dst, kind)
		}
	}
	return dst
}

// appendKeys does not support byPrefix, because no reader of end records filters by it.
func (b *endBlock) appendKeys(dst []uint32, kind lease.Attribute) []uint32 {
	isInDetails := kind == lease.ByTag || kind == lease.ByOwner || kind == lease.ByParent
	for end := b.last; end != nil && end.block == b; end = end.previous {
		add := func(of lease.Attribute, value, _ string) bool {
			if of == kind {
				dst = append(dst, filterKey(end.NS, value))
			}
			return true
		}

		add(lease.ByNamespace, "", "")
		add(byID, end.ID, "")
		add(lease.ByService, end.Service, "")
		add(byType, eventTypeOf(end.Cause).String(), "")
		if end.Died() {
			add(byType, typeDied, "")
		}
		if end.Details != "" && isInDetails {
			end.Details.Attributes(add)
		}
	}
	return dst
}
