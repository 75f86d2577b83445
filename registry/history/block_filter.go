package history

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// BlockFilter lets a reader skip the events and end records that it does not want. Every wanted
// record passes, and some others may, so the reader still has to check each. It is not for
// concurrent use.
//
// Events and end records are kept in blocks. A full block has a summary of its attributes, by which
// a filter rules out the whole block. The first reader that needs a summary makes it, so summaries
// cost writes nothing.
type BlockFilter struct {
	ns, prefix string
	conditions []filterCondition
	keys       []uint32 // memory to reuse
}

// filterCondition requires an attribute to have one of some values.
type filterCondition struct {
	kind lease.Attribute
	keys []uint32 // sorted
}

// Interest describes the events that a reader wants. Each condition must be true for the lease
// before the event or after it. An empty field other than NS is no condition.
type Interest struct {
	NS, Service, Prefix string
	Tags                []string // all of these
	IDs, Owners         []string // one of these
}

// NewBlockFilter returns a filter that the events of an interest pass.
func NewBlockFilter(in Interest) *BlockFilter {
	f := &BlockFilter{ns: in.NS, prefix: in.Prefix}
	f.Require(byID, in.IDs...)
	f.Require(lease.ByOwner, in.Owners...)
	f.RequireIfSet(lease.ByService, in.Service)
	for _, tag := range in.Tags {
		f.Require(lease.ByTag, tag)
	}
	if n := len(in.Prefix); n > 0 {
		powerOfTwo := 1 << (bits.Len(uint(n)) - 1)
		f.Require(byPrefix, in.Prefix[:powerOfTwo])
	}

	if len(f.conditions) == 0 { // every key includes the namespace
		f.Require(lease.ByNamespace, "")
	}
	return f
}

// Require adds the condition that an attribute has one of the values, unless there are none.
func (f *BlockFilter) Require(kind lease.Attribute, values ...string) {
	if len(values) == 0 {
		return
	}

	keys := make([]uint32, len(values))
	for i, value := range values {
		keys[i] = filterKey(f.ns, value)
	}
	slices.Sort(keys)
	f.conditions = append(f.conditions, filterCondition{kind: kind, keys: keys})
}

// RequireIfSet adds the condition that an attribute has a value, unless the value is empty.
func (f *BlockFilter) RequireIfSet(kind lease.Attribute, value string) {
	if value != "" {
		f.Require(kind, value)
	}
}

// nameSeed keeps clients from choosing names that collide. No replicated state depends on it.
var nameSeed = maphash.MakeSeed()

func filterKey(ns, value string) uint32 {
	return uint32(digest.Mix(maphash.String(nameSeed, ns), maphash.String(nameSeed, value)))
}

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

// hasAny reports whether a sorted list has one of some keys.
func hasAny(sorted, keys []uint32) bool {
	return slices.ContainsFunc(keys, func(key uint32) bool {
		_, found := slices.BinarySearch(sorted, key)
		return found
	})
}

// summary has the sorted keys of a full block, for each attribute that a reader has filtered by.
// Concurrent readers may make the same list.
type summary [lastAttribute + 1]atomic.Pointer[[]uint32]

// blockSize is the number of records in a full block.
const blockSize = eventChunk

// block is a run of events or end records.
type block interface {
	appendKeys(dst []uint32, kind lease.Attribute) []uint32
}

// rulesOut reports whether no record of a full block passes. work is its cost, in records read.
func (f *BlockFilter) rulesOut(b block, sum *summary) (out bool, work int) {
	for _, condition := range f.conditions {
		keys := sum[condition.kind].Load()
		if keys == nil {
			f.keys = b.appendKeys(f.keys[:0], condition.kind)
			slices.Sort(f.keys)
			keys = new(slices.Clone(slices.Compact(f.keys)))
			sum[condition.kind].Store(keys)
			work += blockSize
		}

		long, short := *keys, condition.keys
		if len(long) < len(short) {
			long, short = short, long
		}
		work += 1 + len(short)/4
		if !hasAny(long, short) {
			return true, work
		}
	}
	return false, work
}

// passes checks one event without decoding it.
func (f *BlockFilter) passes(e eventRecord) bool {
	if h := e.head(); h.ns != f.ns || !strings.HasPrefix(h.id, f.prefix) {
		return false
	}

	for _, condition := range f.conditions {
		f.keys = e.appendKeys(f.keys[:0], condition.kind)
		if !hasAny(condition.keys, f.keys) {
			return false
		}
	}
	return true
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

// visitFiltered visits the indexes of the events that pass a filter, from one index up or down to
// another, which is excluded. It stops early if visit returns false, or when it has done the work of
// reading so many events. It returns the index at which to continue.
func (l *eventLog) visitFiltered(f *BlockFilter, from, to, work int, visit func(index int) bool) (next int) {
	step := 1
	if to < from {
		step = -1
	}
	offset := int(l.first % eventChunk)
	checked := -1 // the chunk whose summary was checked last

	for next = from; (to-next)*step > 0 && work > 0; next, work = next+step, work-1 {
		chunk := (offset + next) >> eventBits
		isFull := (chunk+1)*eventChunk <= offset+l.count
		if chunk != checked && isFull {
			out, spent := f.rulesOut(l.chunks[chunk], &l.chunks[chunk].summary)
			checked = chunk
			work -= spent
			if out {
				next = chunk*eventChunk - offset + max(0, step)*(eventChunk-1) // its last event in this direction
				continue
			}
		}

		if f.passes(l.at(next).record) && !visit(next) {
			return next + step
		}
	}

	if (to-next)*step < 0 { // a skipped chunk reached beyond to
		return to
	}
	return next
}

// FilterEvents is EventsAfter for the events that pass a filter; limit must be positive. Its work is
// bounded, so it may return few or none although more follow. The result is complete up to the
// revision upTo.
func (r *Reader) FilterEvents(f *BlockFilter, after uint64, limit int) (events []Event, upTo uint64, kept bool) {
	_, kept = r.EventsAfter(after, 0)
	if !kept {
		return nil, after, false
	}

	log := &r.events
	next := log.visitFiltered(f, log.indexAfter(after), log.count, eventsAtOnce, func(i int) bool {
		events = append(events, log.event(i))
		return len(events) < limit
	})

	if next < log.count {
		return events, log.at(next - 1).revision, true
	}
	return events, r.core.Revision, true
}
