package history

import (
	"iter"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// EndRecord returns a copy of the newest kept end record of an id.
func (r *Reader) EndRecord(ns, id string) (lease.EndRecord, bool) {
	end := r.ends.newest(ns, id)
	if end == nil {
		return lease.EndRecord{}, false
	}
	return end.EndRecord, true
}

// EndRecordOf returns a copy of the end record of an epoch.
func (r *Reader) EndRecordOf(epoch uint64) (lease.EndRecord, bool) {
	end := r.ends.byEpoch[epoch]
	if end == nil {
		return lease.EndRecord{}, false
	}
	return end.EndRecord, true
}

// Retains reports whether the end record of an epoch is within the retention. One that only a declaration keeps is not.
func (r *Reader) Retains(epoch uint64) bool {
	end := r.ends.byEpoch[epoch]
	return end != nil && !end.pinned
}

// The following methods return the kept records themselves, or nil. The caller must not change them.

// End returns the end record of an epoch.
func (r *Reader) End(epoch uint64) *End { return r.ends.byEpoch[epoch] }

// EndOfEpoch is End for an epoch that must have belonged to an id.
func (r *Reader) EndOfEpoch(ns, id string, epoch uint64) *End {
	end := r.ends.byEpoch[epoch]
	if end == nil || end.NS != ns || end.ID != id {
		return nil
	}
	return end
}

// EndOfKey returns the end record of the lease that was granted to an id with an idempotency key.
func (r *Reader) EndOfKey(ns, id, key string) *End {
	return r.ends.byKey[keyed{Identity: core.Identity{NS: ns, ID: id}, key: key}]
}

// NewestEnd returns the newest end record of an id.
func (r *Reader) NewestEnd(ns, id string) *End { return r.ends.newest(ns, id) }

// Ends returns all kept end records. They come in several lists, each oldest first.
func (r *Reader) Ends() iter.Seq[*End] {
	return func(yield func(*End) bool) {
		for i := range r.ends.lists {
			for end := r.ends.lists[i].oldest; end != nil; end = end.next {
				if !yield(end) {
					return
				}
			}
		}
	}
}

// NewestPingedEnds returns the newest end record of each id of a namespace among those of pinged leases, in no
// particular order. Of other namespaces it reads only the keys.
func (r *Reader) NewestPingedEnds(ns string) iter.Seq[*End] {
	return func(yield func(*End) bool) {
		for who, end := range r.ends.lists[pingedEnds].newest {
			if who.NS == ns && !yield(end) {
				return
			}
		}
	}
}

// CountEnds returns the number of kept end records.
func (r *Reader) CountEnds() int { return len(r.ends.byEpoch) }
