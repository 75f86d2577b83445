package presence

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// The limits of last-seen times. They are part of the rules. The oldest time is dropped first.
const (
	LastSeenMS           = 30 * 24 * 60 * 60 * 1000 // cluster time
	maxNamespaceLastSeen = 1_000_000
	MaxLastSeen          = 4_000_000
)

// forgetAtOnce is how many last-seen times one entry drops at most. It is part of the rules.
const forgetAtOnce = 1000

// lastSeen says when an owner was last heard from, as of the last end of one of its devices.
type lastSeen struct {
	revision uint64 // of that end; 0 if there is no last-seen time
	cluster  uint64 // time of that end
	wall     int64
	isDevice bool // the id of that device was the owner's name
}

// lastSeenIndex orders the owners that have a last-seen time by its age.
type lastSeenIndex struct {
	all                 ordered.Set[*Owner]
	byNamespace         map[string]ordered.Set[*Owner]
	maxInNamespace, max int
}

func newLastSeenOrder() ordered.Set[*Owner] {
	return ordered.New(32, func(a, b *Owner) bool { return a.seen.revision < b.seen.revision })
}

// LastSeen returns when the owner was last heard from, in Unix milliseconds, or 0 if that is not known.
func (o *Owner) LastSeen() int64 { return o.seen.wall }

// WasSeen reports whether the owner has a last-seen time. For an invisible owner, LastSeen may still be 0.
func (o *Owner) WasSeen() bool { return o.seen.revision != 0 }

func (o *Owner) digestLastSeen() uint64 {
	sum := digest.MixString(o.seen.revision, o.ns)
	sum = digest.MixString(sum, o.name)
	sum = digest.Mix(sum, o.seen.cluster)
	sum = digest.Mix(sum, uint64(o.seen.wall))
	if o.seen.isDevice {
		return digest.Mix(sum, flagDevice)
	}
	return sum
}

// NoteLastSeen records that a device is ending, or turning invisible, with the current revision. One that
// expires was last heard from at its last renewal, which may be before another device of the owner left.
func (t *Table) NoteLastSeen(device *lease.Lease, cause lease.Cause) {
	o := t.Find(device.NS, device.Spec.Owner)
	isOwn := device.ID == device.Spec.Owner && t.core.Rules >= core.DeviceRules

	switch {
	case device.Spec.Person.Status == lease.StatusInvisible:
		t.storeLastSeen(o, o.seen.wall, isOwn) // an invisible owner's LastSeen must not change
	case cause == lease.CauseExpired:
		t.markSeen(o, device.RenewedAt, isOwn)
	default:
		t.markSeen(o, t.core.Wall, isOwn)
	}
}

// markSeen records with the current revision that an owner was heard from at a wall time. A later time
// that is already known stays.
func (t *Table) markSeen(o *Owner, wall int64, isDevice bool) {
	if o.seen.wall <= t.core.Wall { // else it comes from a clock that was wrong
		wall = max(wall, o.seen.wall)
	}
	t.storeLastSeen(o, wall, isDevice)
}

// storeLastSeen sets the last-seen time of an owner, and drops the oldest one if that exceeds a limit.
func (t *Table) storeLastSeen(o *Owner, wall int64, isDevice bool) {
	t.changeLastSeen(o, lastSeen{revision: t.core.Revision, cluster: t.core.ClusterMS, wall: wall, isDevice: isDevice})

	if own := t.lastSeen.byNamespace[o.ns]; own.Len() > t.lastSeen.maxInNamespace {
		t.forgetOldest(own)
	} else if t.lastSeen.all.Len() > t.lastSeen.max {
		t.forgetOldest(t.lastSeen.all)
	}
}

// forgetLastSeen drops the last-seen times that are too old or exceed a limit, but at most forgetAtOnce.
// The limit 0 is none.
func (t *Table) forgetLastSeen(limit uint32) {
	for range forgetAtOnce {
		o, ok := t.lastSeen.all.Min()
		if !ok {
			return
		}

		tooOld := t.core.ClusterMS-o.seen.cluster > LastSeenMS
		if !tooOld && !t.HasMoreLastSeen(limit) {
			return
		}
		t.forgetOldest(t.lastSeen.all)
	}
}

// HasMoreLastSeen reports whether the last-seen times exceed a limit. The limit 0 is none.
func (r *Reader) HasMoreLastSeen(limit uint32) bool {
	return limit != 0 && r.lastSeen.all.Len() > int(limit)
}

func (t *Table) forgetOldest(of ordered.Set[*Owner]) {
	o, _ := of.Min()
	t.Forget(o)
}

// Forget drops the last-seen time of an owner, which must have one. Without leases, the owner goes too.
func (t *Table) Forget(o *Owner) {
	t.changeLastSeen(o, lastSeen{})
	t.dropIfUnused(o)
}

// changeLastSeen is setLastSeen for a change that has to be flushed.
func (t *Table) changeLastSeen(o *Owner, to lastSeen) {
	t.unflushedLastSeen.Note(o.ns, o.name, o.seen.revision != 0)
	t.setLastSeen(o, to)
}

func (t *Table) setLastSeen(o *Owner, to lastSeen) {
	s := &t.lastSeen
	own := s.byNamespace[o.ns]
	if own == nil {
		own = newLastSeenOrder()
		s.byNamespace[o.ns] = own
	}

	if o.seen.revision != 0 {
		t.core.Sum -= o.digestLastSeen()
		s.all.Delete(o)
		own.Delete(o)
	}

	o.seen = to
	if to.revision != 0 {
		t.core.Sum += o.digestLastSeen()
		s.all.ReplaceOrInsert(o)
		own.ReplaceOrInsert(o)
	} else if own.Len() == 0 {
		delete(s.byNamespace, o.ns)
	}

	t.relist(o)
}

// OldestLastSeen returns the cluster time of the oldest last-seen time, and the number of all.
func (r *Reader) OldestLastSeen() (at uint64, count int) {
	o, ok := r.lastSeen.all.Min()
	if !ok {
		return 0, 0
	}
	return o.seen.cluster, r.lastSeen.all.Len()
}
