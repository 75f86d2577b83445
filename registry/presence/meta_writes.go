package presence

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Written says when the holder of a membership wrote the meta in a request, which may arrive late.
type Written struct {
	// Seq rises with each request of the holder. A Patch with a lower one than the last leaves the meta as it is.
	Seq uint64
	// Keys lists the keys that were written earlier than the request.
	Keys []WrittenKey
}

// WrittenKey is the time at which a key was written.
type WrittenKey struct {
	Key string
	MS  int64 // Unix milliseconds if positive, else relative to the time of the entry
}

// Append appends w, or nothing if it is nil.
func (w *Written) Append(dst []byte) []byte {
	if w == nil {
		return dst
	}
	dst = record.AppendUvarints(dst, w.Seq, uint64(len(w.Keys)))
	for _, k := range w.Keys {
		dst = record.AppendString(dst, k.Key)
		dst = binary.AppendVarint(dst, k.MS)
	}
	return dst
}

// ReadWritten reads what Written.Append has appended.
func ReadWritten(r *record.Reader) *Written {
	key := func() WrittenKey { return WrittenKey{Key: r.Text(), MS: r.Varint()} }
	return &Written{Seq: r.Uvarint(), Keys: record.ReadList(r, 2, key)}
}

// timeOf returns when a key was written, which is never after now, and whether an earlier lease had it. w may be nil.
func (w *Written) timeOf(key string, now int64) (wall int64, restored bool) {
	if w == nil {
		return now, false
	}

	i := slices.IndexFunc(w.Keys, func(k WrittenKey) bool { return k.Key == key })
	switch {
	case i < 0:
		return now, false
	case w.Keys[i].MS > 0:
		return min(w.Keys[i].MS, now), true
	default:
		return now + w.Keys[i].MS, false
	}
}

// metaWrite is the last write of one key by one lease.
type metaWrite struct {
	lease.Pair
	wall     int64 // 0 if it was written below MetaOrderRules
	revision uint64
}

func (w metaWrite) isAfter(other metaWrite) bool {
	return cmp.Or(cmp.Compare(w.wall, other.wall), cmp.Compare(w.revision, other.revision)) > 0
}

// metaWrites is the decoded form of lease.Person.Writes.
type metaWrites struct {
	seq  uint64      // the last Written.Seq; 0 if the holder sends none
	wall int64       // of the entry with the last write
	keys []metaWrite // in the order of Spec.Meta
}

func writesOf(l *lease.Lease) metaWrites {
	r := record.NewReader([]byte(l.Spec.Person.Writes))
	w := metaWrites{
		seq:  r.Uvarint(),
		wall: l.GrantedAt + r.Varint(),
		keys: make([]metaWrite, len(l.Spec.Meta)),
	}

	for i, shown := range l.Spec.Meta {
		k := &w.keys[i]
		*k = metaWrite{Pair: shown, revision: l.Revision}
		if r.Len() == 0 {
			continue
		}

		k.wall = w.wall - r.Varint()
		k.revision = l.Epoch + r.Uvarint()
		if r.Byte() != 0 {
			k.Value = r.Text()
		}
	}
	return w
}

// store sets the meta of a lease and its writes.
//
// Clients that merge the leases of a room themselves let the lease with the highest revision win
// with all its keys, and expect its holder to have copied the later values of other devices. A holder
// that sends Written does not copy them. So its lease shows them here, and keeps its own values aside.
func (w *metaWrites) store(l *lease.Lease, latest latestWrites) {
	var meta []lease.Pair
	dst := binary.AppendUvarint(nil, w.seq)
	dst = binary.AppendVarint(dst, w.wall-l.GrantedAt)

	for _, k := range w.keys {
		shown := k.Pair
		if w.seq != 0 {
			shown = latest[k.Key].Pair
		}
		meta = append(meta, shown)

		dst = binary.AppendVarint(dst, w.wall-k.wall)
		dst = binary.AppendUvarint(dst, k.revision-l.Epoch)
		showsOther := shown != k.Pair
		dst = append(dst, record.Bit(showsOther, 1))
		if showsOther {
			dst = record.AppendString(dst, k.Value)
		}
	}

	l.Spec.Meta = meta
	l.Spec.Person.Writes = string(dst)
}

// WrittenAt returns the time of the entry that last wrote the meta of a membership, in Unix milliseconds.
func WrittenAt(l *lease.Lease) int64 { return writesOf(l).wall }

// latestWrites has the latest write of each key among the leases of one person in one room.
type latestWrites map[string]metaWrite

func latestOf(memberships []lease.Lease) latestWrites {
	latest := make(latestWrites)
	for i := range memberships {
		latest.add(writesOf(&memberships[i]).keys)
	}
	return latest
}

func (latest latestWrites) add(writes []metaWrite) {
	for _, w := range writes {
		if old, found := latest[w.Key]; !found || w.isAfter(old) {
			latest[w.Key] = w
		}
	}
}

// MergeMeta returns the meta of a person from their memberships in one room: the latest write of each key.
func MergeMeta(memberships []lease.Lease) map[string]string {
	meta := make(map[string]string)
	for key, w := range latestOf(memberships) {
		meta[key] = w.Value
	}
	return meta
}
