package presence

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// The limits of sightings. They are part of the rules. The oldest sighting gives way.
const (
	LastSeenMS            = 30 * 24 * 60 * 60 * 1000 // cluster time
	maxNamespaceSightings = 1_000_000
	MaxLastSeen           = 4_000_000
)

// forgetAtOnce is how many last-seen times one entry drops at most. It is part of the rules.
const forgetAtOnce = 1000

// lastSeen is a sighting: it says when an owner was last heard from, as of the last end of one of its devices.
type lastSeen struct {
	revision uint64 // of that end; 0 if there is no sighting
	cluster  uint64 // time of that end
	wall     int64
	isDevice bool // the id of that device was the owner's name
}

// sightings orders the owners that have a sighting by its age.
type sightings struct {
	all                 ordered.Set[*Owner]
	byNamespace         map[string]ordered.Set[*Owner]
	maxInNamespace, max int
}

func newSightingOrder() ordered.Set[*Owner] {
	return ordered.New(32, func(a, b *Owner) bool { return a.seen.revision < b.seen.revision })
}

// LimitLastSeen replaces the limits of one namespace and of all. It is for tests.
func (t *Table) LimitLastSeen(inNamespace, all int) {
	t.sightings.maxInNamespace, t.sightings.max = inNamespace, all
}

// LastSeen returns when the owner was last heard from, in Unix milliseconds, or 0 if that is not known.
func (o *Owner) LastSeen() int64 { return o.seen.wall }

// WasSeen reports whether the owner has a sighting. That of an invisible owner may have no time.
func (o *Owner) WasSeen() bool { return o.seen.revision != 0 }

func (o *Owner) digestSighting() uint64 {
	sum := digest.Mix(digest.Mix(digest.MixString(digest.MixString(o.seen.revision, o.ns), o.name), o.seen.cluster), uint64(o.seen.wall))
	if o.seen.isDevice {
		return digest.Mix(sum, flagDevice)
	}
	return sum
}

// Sight records with the current revision that an owner was heard from at a wall time. A later time
// that is already known stays.
func (t *Table) Sight(o *Owner, wall int64, isDevice bool) {
	if o.seen.wall <= t.core.Wall { // else it comes from a clock that was wrong
		wall = max(wall, o.seen.wall)
	}
	t.sight(o, wall, isDevice)
}

// SightInvisible is Sight for an invisible owner, whose LastSeen must not change.
func (t *Table) SightInvisible(o *Owner, isDevice bool) { t.sight(o, o.seen.wall, isDevice) }

func (t *Table) sight(o *Owner, wall int64, isDevice bool) {
	t.changeSighting(o, lastSeen{t.core.Revision, t.core.ClusterMS, wall, isDevice})
	if own := t.sightings.byNamespace[o.ns]; own.Len() > t.sightings.maxInNamespace {
		t.forgetOldest(own)
	} else if t.sightings.all.Len() > t.sightings.max {
		t.forgetOldest(t.sightings.all)
	}
}

// forgetLastSeen drops the sightings that are too old or exceed a limit, but at most forgetAtOnce.
// The limit 0 is none.
func (t *Table) forgetLastSeen(limit uint32) {
	for range forgetAtOnce {
		o, some := t.sightings.all.Min()
		if !some || t.core.ClusterMS-o.seen.cluster <= LastSeenMS && !t.HasMoreLastSeen(limit) {
			return
		}
		t.forgetOldest(t.sightings.all)
	}
}

// HasMoreLastSeen reports whether the sightings exceed a limit. The limit 0 is none.
func (r *Reader) HasMoreLastSeen(limit uint32) bool {
	return limit != 0 && r.sightings.all.Len() > int(limit)
}

func (t *Table) forgetOldest(of ordered.Set[*Owner]) {
	o, _ := of.Min()
	t.Forget(o)
}

// Forget drops the sighting of an owner, which must have one. Without leases, the owner goes too.
func (t *Table) Forget(o *Owner) {
	t.changeSighting(o, lastSeen{})
	t.dropIfUnused(o)
}

// changeSighting is setSighting for a change that has to be flushed.
func (t *Table) changeSighting(o *Owner, to lastSeen) {
	t.unflushedSightings.Note(o.ns, o.name, o.seen.revision != 0)
	t.setSighting(o, to)
}

func (t *Table) setSighting(o *Owner, to lastSeen) {
	s := &t.sightings
	own := s.byNamespace[o.ns]
	if own == nil {
		own = newSightingOrder()
		s.byNamespace[o.ns] = own
	}
	if o.seen.revision != 0 {
		t.core.Sum -= o.digestSighting()
		s.all.Delete(o)
		own.Delete(o)
	}
	if o.seen = to; to.revision != 0 {
		t.core.Sum += o.digestSighting()
		s.all.ReplaceOrInsert(o)
		own.ReplaceOrInsert(o)
	} else if own.Len() == 0 {
		delete(s.byNamespace, o.ns)
	}
	t.relist(o)
}

// OldestLastSeen returns the cluster time of the oldest sighting, and the number of all.
func (r *Reader) OldestLastSeen() (at uint64, count int) {
	o, some := r.sightings.all.Min()
	if !some {
		return 0, 0
	}
	return o.seen.cluster, r.sightings.all.Len()
}

// NoteLastSeen records that a device is ending, or turning invisible, with the current revision. One that
// expires was last heard from at its last renewal, which may be before another device of the owner left.
func (t *Table) NoteLastSeen(device *lease.Lease, cause lease.Cause) {
	o, isOwn := t.Find(device.NS, device.Spec.Owner), device.ID == device.Spec.Owner && t.core.Rules >= core.DeviceRules
	switch {
	case device.Spec.Person.Status == lease.StatusInvisible:
		t.SightInvisible(o, isOwn)
	case cause == lease.CauseExpired:
		t.Sight(o, device.RenewedAt, isOwn)
	default:
		t.Sight(o, t.core.Wall, isOwn)
	}
}
