package history

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// loading has the records of an unfinished load.
type loading struct {
	ends       []*End
	events     []loggedEvent
	eventCount uint64 // how many events there must be
}

// LoadMeta reads what AppendMeta has appended.
func (s *Store) LoadMeta(r *record.Reader) {
	s.loading.eventCount = r.Uvarint()
	s.events.dropped.revision = r.Uvarint()
	s.events.dropped.wall = r.Varint()
}

// LoadEnd adds the end record of a revision. r is past the version byte. It is in no list before Loaded.
func (s *Store) LoadEnd(revision uint64, r record.Reader) error {
	c := readEnd(&r)
	if err := r.Err(); err != nil {
		return err
	}
	switch revision {
	case c.Revision:
	case c.Epoch:
		return fmt.Errorf("end record of epoch %d has the key format of an older, unsupported build: %w", c.Epoch, record.ErrInconsistent)
	default:
		return fmt.Errorf("end record of epoch %d: %w", c.Epoch, record.ErrInconsistent)
	}
	s.loading.ends = append(s.loading.ends, c)
	return nil
}

// LoadEvent adds the record of an event. r is past the version byte.
func (s *Store) LoadEvent(revision uint64, r record.Reader) error {
	encoded := eventRecord(r.Rest())
	if _, err := encoded.decode(revision); err != nil {
		return err
	}
	s.loading.events = append(s.loading.events, loggedEvent{record: encoded, revision: revision})
	return nil
}

// LoadedRecords returns how many records an unfinished load has added.
func (s *Store) LoadedRecords() int { return len(s.loading.ends) + len(s.loading.events) }

// Loaded ends a load, and checks that the records belong together. Call it after lease.Table.Loaded.
func (s *Store) Loaded() error {
	if err := s.ends.loaded(s.loading.ends); err != nil {
		return err
	}
	if err := s.settleEvents(); err != nil {
		return err
	}
	s.loading = loading{}
	return nil
}

// loaded ends a load. Call it after lease.Table.Loaded.
func (k *endTable) loaded(list []*End) error {
	slices.SortFunc(list, func(a, b *End) int { return cmp.Compare(a.Revision, b.Revision) })
	for i, c := range list {
		_, alive := k.leases.FindEpoch(c.Epoch)
		if alive || c.Revision > k.core.Revision || c.ended > k.core.ClusterMS || i > 0 && list[i-1].Revision == c.Revision {
			return fmt.Errorf("end record of epoch %d: %w", c.Epoch, record.ErrInconsistent)
		}
		k.insert(c)
	}
	k.made = 0
	return nil
}

// settleEvents puts the loaded events into the event log, in order, and checks them.
func (s *Store) settleEvents() error {
	g, list := &s.events, s.loading.events
	slices.SortFunc(list, func(a, b loggedEvent) int { return cmp.Compare(a.revision, b.revision) })
	if uint64(len(list)) != s.loading.eventCount || g.dropped.revision > s.core.Revision {
		return fmt.Errorf("found %d events, expected %d: %w", len(list), s.loading.eventCount, record.ErrInconsistent)
	}
	g.newest.Reserve(len(list))
	last, cluster, wall := g.dropped.revision, uint64(0), g.dropped.wall
	for _, e := range list {
		h := e.record.head()
		if e.revision <= last || h.cluster < cluster || h.wall < wall && s.core.Rules < core.ClockStepRules {
			return fmt.Errorf("event of revision %d: %w", e.revision, record.ErrInconsistent)
		}
		last, cluster, wall = e.revision, h.cluster, h.wall
		g.add(e.revision, e.record)
		s.core.Sum += digestEvent(e.revision, e.record)
	}
	if last > s.core.Revision || cluster > s.core.ClusterMS || wall > s.core.Wall && s.core.Rules < core.ClockStepRules {
		return fmt.Errorf("events up to revision %d: %w", last, record.ErrInconsistent)
	}
	g.made, g.added, g.stored = 0, 0, s.core.Revision
	return nil
}
