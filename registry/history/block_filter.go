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

// BlockFilter lets a reader skip the events and end records that it does not want. All that it wants
// pass, and some others may, so the reader still has to check each. It is not for concurrent use.
//
// Events and end records are kept in blocks. A full block has a summary of its attributes, by which
// a sieve rules out the whole block. The first reader that needs a summary makes it, so summaries
// cost writes nothing.
type BlockFilter struct {
	ns, prefix string
	conditions []filterCondition
	keys       []uint32 // memory to reuse
}

// filterCondition asks for one of some values of an attribute.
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

// NewBlockFilter returns a sieve that the events of an interest pass.
func NewBlockFilter(in Interest) *BlockFilter {
	sv := &BlockFilter{ns: in.NS, prefix: in.Prefix}
	sv.Require(byID, in.IDs...)
	sv.Require(lease.ByOwner, in.Owners...)
	sv.RequireIfSet(lease.ByService, in.Service)
	for _, tag := range in.Tags {
		sv.Require(lease.ByTag, tag)
	}
	if n := len(in.Prefix); n > 0 {
		sv.Require(byPrefix, in.Prefix[:1<<(bits.Len(uint(n))-1)])
	}
	if len(sv.conditions) == 0 { // every key includes the namespace
		sv.Require(lease.ByNamespace, "")
	}
	return sv
}

// Require adds the condition that an attribute has one of the values, unless there are none.
func (sv *BlockFilter) Require(kind lease.Attribute, values ...string) {
	if len(values) == 0 {
		return
	}
	keys := make([]uint32, len(values))
	for i, value := range values {
		keys[i] = filterKey(sv.ns, value)
	}
	slices.Sort(keys)
	sv.conditions = append(sv.conditions, filterCondition{kind, keys})
}

func (sv *BlockFilter) RequireIfSet(kind lease.Attribute, value string) {
	if value != "" {
		sv.Require(kind, value)
	}
}

// nameSeed keeps clients from choosing names that collide. No replicated state depends on it.
var nameSeed = maphash.MakeSeed()

func filterKey(ns, value string) uint32 {
	return uint32(digest.Mix(maphash.String(nameSeed, ns), maphash.String(nameSeed, value)))
}

// The attributes that a Sieve has beside those of the lease table.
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

// summary has the sorted keys of a full block, for each attribute that a reader has asked for.
// Concurrent readers may make the same list.
type summary [lastAttribute + 1]atomic.Pointer[[]uint32]

// blockSize is the number of records in a full block.
const blockSize = eventChunk

// block is a run of events or end records.
type block interface {
	appendKeys(dst []uint32, kind lease.Attribute) []uint32
}

// rulesOut reports whether no record of a full block passes. work is in records that were read.
func (sv *BlockFilter) rulesOut(b block, sum *summary) (out bool, work int) {
	for _, c := range sv.conditions {
		keys := sum[c.kind].Load()
		if keys == nil {
			sv.keys = b.appendKeys(sv.keys[:0], c.kind)
			slices.Sort(sv.keys)
			keys = new(slices.Clone(slices.Compact(sv.keys)))
			sum[c.kind].Store(keys)
			work += blockSize
		}
		long, short := *keys, c.keys
		if len(long) < len(short) {
			long, short = short, long
		}
		if work += 1 + len(short)/4; !hasAny(long, short) {
			return true, work
		}
	}
	return false, work
}

// passes checks one event without decoding it.
func (sv *BlockFilter) passes(e eventRecord) bool {
	if h := e.head(); h.ns != sv.ns || !strings.HasPrefix(h.id, sv.prefix) {
		return false
	}
	for _, c := range sv.conditions {
		if sv.keys = e.appendKeys(sv.keys[:0], c.kind); !hasAny(c.keys, sv.keys) {
			return false
		}
	}
	return true
}

// appendKeys appends the keys of an attribute, for the lease before the event and after it.
func (e eventRecord) appendKeys(dst []uint32, kind lease.Attribute) []uint32 {
	c := record.Cutter(e)
	c.Uvarint()
	c.Varint()
	ns, id := c.Text(), c.Text()
	add := func(of lease.Attribute, value string) {
		if of == kind {
			dst = append(dst, filterKey(ns, value))
		}
	}
	add(lease.ByNamespace, "")
	for n := 1; n <= len(id) && kind == byPrefix; n *= 2 {
		add(byPrefix, id[:n])
	}
	if add(byID, id); kind == lease.ByNamespace || kind == byID || kind == byPrefix {
		return dst
	}
	t, carried := EventType(c[0]), c[1]
	var presence byte
	if c = c[2:]; carried&eventPresence != 0 {
		presence, c = c[0], c[1:]
	}
	if add(byType, t.String()); t == EventExpired || t == EventEvicted || presence&presenceFailed != 0 {
		add(byType, typeDied)
	}
	if presence&presenceSeen != 0 {
		c.Varint()
	}
	if specAttributes(&c, add); carried&(eventLease|eventBefore|eventSameSpec) == eventLease|eventBefore {
		outlineLease(&c, new(Change), new(Outline))
		specAttributes(&c, add)
	}
	return dst
}

// specAttributes reads what AppendSpec wrote.
func specAttributes(c *record.Cutter, add func(lease.Attribute, string)) {
	add(lease.ByService, c.Text())
	c.Text()
	port := c.Uvarint()
	for n := c.Uvarint(); n > 0; n-- {
		add(lease.ByTag, c.Text())
	}
	for n := 2 * c.Uvarint(); n > 0; n-- {
		c.Text()
	}
	if port < lease.PortWithRelations {
		return
	}
	ties := lease.CutRelations(c)
	add(lease.ByOwner, ties.Owner)
	if add(lease.ByParent, ties.Parent.ID); ties.Check.Critical {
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

// appendKeys knows no byPrefix, for which no reader of end records asks.
func (b *endBlock) appendKeys(dst []uint32, kind lease.Attribute) []uint32 {
	for c := b.last; c != nil && c.block == b; c = c.previous {
		add := func(of lease.Attribute, value, _ string) bool {
			if of == kind {
				dst = append(dst, filterKey(c.NS, value))
			}
			return true
		}
		add(lease.ByNamespace, "", "")
		add(byID, c.ID, "")
		add(lease.ByService, c.Service, "")
		if add(byType, eventTypeOf(c.Cause).String(), ""); c.Died() {
			add(byType, typeDied, "")
		}
		if c.Details != "" && (kind == lease.ByTag || kind == lease.ByOwner || kind == lease.ByParent) {
			c.Details.Attributes(add)
		}
	}
	return dst
}

// visitFiltered visits the indexes of the events that pass a sieve, from one index up or down to another,
// which is excluded. It stops early if visit returns false, or after the work of reading so many
// events. It returns the index at which to continue.
func (g *eventLog) visitFiltered(sv *BlockFilter, from, to, work int, visit func(index int) bool) (next int) {
	step, offset, checked := 1, int(g.first%eventChunk), -1
	if to < from {
		step = -1
	}
	for next = from; (to-next)*step > 0 && work > 0; next, work = next+step, work-1 {
		if n := (offset + next) >> eventBits; n != checked && (n+1)*eventChunk <= offset+g.count {
			out, spent := sv.rulesOut(g.chunks[n], &g.chunks[n].summary)
			if checked, work = n, work-spent; out {
				next = n*eventChunk - offset + max(0, step)*(eventChunk-1) // its last event in this direction
				continue
			}
		}
		if sv.passes(g.at(next).record) && !visit(next) {
			return next + step
		}
	}
	if (to-next)*step < 0 {
		return to
	}
	return next
}

// FilterEvents is EventsAfter for the events that pass a sieve; limit must be positive. Its work is
// bounded, so it may return few or none although more follow. It has returned all up to the revision upTo.
func (r *Reader) FilterEvents(sv *BlockFilter, after uint64, limit int) (events []Event, upTo uint64, kept bool) {
	if _, kept = r.EventsAfter(after, 0); !kept {
		return nil, after, false
	}
	g := &r.events
	next := g.visitFiltered(sv, g.indexAfter(after), g.count, eventsAtOnce, func(i int) bool {
		events = append(events, g.event(i))
		return len(events) < limit
	})
	if next < g.count {
		return events, g.at(next - 1).revision, true
	}
	return events, r.core.Revision, true
}
