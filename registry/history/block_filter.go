package history

import (
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rollcall/rollcall/registry/lease"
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
