package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// The limits of last seen. They are part of the rules. The oldest sighting gives way.
const (
	sightingMS            = 30 * 24 * 60 * 60 * 1000 // cluster time
	maxNamespaceSightings = 1_000_000
	maxSightings          = 4_000_000
)

// seenPrefix begins the key of a sighting's record, which is of KindMeta.
const seenPrefix = "seen"

// lastSeen is a sighting: it says when an owner was last heard from, as of the last end of one of its devices.
type lastSeen struct {
	revision uint64 // of that end; 0 if there is no sighting
	cluster  uint64 // time of that end
	wall     int64
}

// sightings orders the owners that have a sighting by its age.
type sightings struct {
	all                 ordered.Set[*owner]
	byNamespace         map[string]ordered.Set[*owner]
	maxInNamespace, max int
}

func newOwnerTable() ownerTable {
	return ownerTable{
		byName:    make(map[Identity]*owner),
		online:    make(map[string]int),
		sightings: sightings{newSightingOrder(), make(map[string]ordered.Set[*owner]), maxNamespaceSightings, maxSightings},
	}
}

func newSightingOrder() ordered.Set[*owner] {
	return ordered.New(32, func(a, b *owner) bool { return a.seen.revision < b.seen.revision })
}

func (o *owner) digest() uint64 {
	return digest.Mix(digest.Mix(digest.MixString(digest.MixString(o.seen.revision, o.NS), o.ID), o.seen.cluster), uint64(o.seen.wall))
}

// noteSighting records that a device is ending, or turning invisible, with the current revision. One that expires was last
// heard from at its last renewal, which may be before another device of the owner left.
func (s *State) noteSighting(device *Lease, cause Cause) {
	wall := s.core.Wall
	if cause == CauseExpired && !(planted && s.core.Faults.SeenAtExpiry) {
		wall = device.RenewedAt
	}
	o := s.owners.find(device.NS, device.Spec.Owner)
	if device.Spec.Person.Status == StatusInvisible {
		wall = o.seen.wall
	} else if o.seen.wall <= s.core.Wall { // else it comes from a clock that was wrong
		wall = max(wall, o.seen.wall)
	}
	s.changeSighting(o, lastSeen{s.core.Revision, s.core.ClusterMS, wall})
	t := &s.owners.sightings
	if own := t.byNamespace[o.NS]; own.Len() > t.maxInNamespace {
		s.forgetOldestSighting(own)
	} else if t.all.Len() > t.max {
		s.forgetOldestSighting(t.all)
	}
}

func (s *State) forgetOldestSighting(of ordered.Set[*owner]) {
	o, _ := of.Min()
	s.changeSighting(o, lastSeen{})
	s.dropIfUnused(o)
}

// forgetSightings drops the sightings that are too old, in bounded steps.
func (s *State) forgetSightings() {
	all := s.owners.sightings.all
	for range forgetFloor {
		if o, some := all.Min(); !some || s.core.ClusterMS-o.seen.cluster <= sightingMS {
			return
		}
		s.forgetOldestSighting(all)
	}
}

// changeSighting is setSighting for a change that the durable image lacks.
func (s *State) changeSighting(o *owner, to lastSeen) {
	s.image.sightings.Note(o.NS, o.ID, o.seen.revision != 0)
	s.setSighting(o, to)
}

func (s *State) setSighting(o *owner, to lastSeen) {
	t := &s.owners.sightings
	own := t.byNamespace[o.NS]
	if own == nil {
		own = newSightingOrder()
		t.byNamespace[o.NS] = own
	}
	if o.seen.revision != 0 {
		s.core.Sum -= o.digest()
		t.all.Delete(o)
		own.Delete(o)
	}
	if o.seen = to; to.revision != 0 {
		s.core.Sum += o.digest()
		t.all.ReplaceOrInsert(o)
		own.ReplaceOrInsert(o)
	} else if own.Len() == 0 {
		delete(t.byNamespace, o.NS)
	}
}

func (f *flushing) putSightings() {
	f.state.image.sightings.Flush(f.Writer, seenPrefix, func(ns, name string) []byte {
		if seen := f.state.owners.find(ns, name).seen; seen.revision != 0 {
			return binary.AppendVarint(record.AppendUvarints([]byte{record.Version}, seen.revision, seen.cluster), seen.wall)
		}
		return nil
	})
}

func (s *State) loadSighting(ns, name string, r *reader) error {
	seen := lastSeen{r.Uvarint(), r.Uvarint(), r.Varint()}
	if err := r.err(); err != nil {
		return err
	}
	if seen.revision == 0 || s.owners.find(ns, name).seen.revision != 0 || s.owners.sightings.all.Has(&owner{seen: seen}) {
		return ErrInconsistent
	}
	s.setSighting(s.owners.ensure(ns, name), seen)
	return nil
}

func (s *State) settleSightings() error {
	if o, some := s.owners.sightings.all.Max(); some && (o.seen.revision > s.core.Revision || o.seen.cluster > s.core.ClusterMS) {
		return fmt.Errorf("last-seen time of owner %q: %w", o.ID, ErrInconsistent)
	}
	return nil
}
