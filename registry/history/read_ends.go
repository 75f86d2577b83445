package history

import (
	"iter"
	"maps"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// EndRecord returns the newest certificate of an id that is kept.
func (r *Reader) EndRecord(ns, id string) (lease.EndRecord, bool) {
	c := r.ends.newest(ns, id)
	if c == nil {
		return lease.EndRecord{}, false
	}
	return c.EndRecord, true
}

// EndRecordOf returns the certificate of an ended epoch.
func (r *Reader) EndRecordOf(epoch uint64) (lease.EndRecord, bool) {
	c := r.ends.byEpoch[epoch]
	if c == nil {
		return lease.EndRecord{}, false
	}
	return c.EndRecord, true
}

// EndOfEpoch is End for an epoch that must have belonged to an id.
func (r *Reader) EndOfEpoch(ns, id string, epoch uint64) *End {
	c := r.ends.byEpoch[epoch]
	if c == nil || c.NS != ns || c.ID != id {
		return nil
	}
	return c
}

// The following methods return the kept records themselves, or nil. The caller must not change them.

// End returns the end record of an epoch.
func (r *Reader) End(epoch uint64) *End { return r.ends.byEpoch[epoch] }

// EndOfKey returns the end record of the lease that was granted to an id with an idempotency key.
func (r *Reader) EndOfKey(ns, id, key string) *End {
	return r.ends.byKey[keyed{core.Identity{NS: ns, ID: id}, key}]
}

// NewestEnd returns the newest end record of an id.
func (r *Reader) NewestEnd(ns, id string) *End { return r.ends.newest(ns, id) }

// Ends returns all kept end records. They come in several lists, each oldest first.
func (r *Reader) Ends() iter.Seq[*End] {
	return func(yield func(*End) bool) {
		for i := range r.ends.lists {
			for c := r.ends.lists[i].oldest; c != nil; c = c.next {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// NewestPingedEnds returns the newest end record of each id among those of pinged leases, in no particular order.
func (r *Reader) NewestPingedEnds() iter.Seq[*End] {
	return maps.Values(r.ends.lists[pingedEnds].newest)
}

// CountEnds returns the number of kept end records.
func (r *Reader) CountEnds() int { return len(r.ends.byEpoch) }
