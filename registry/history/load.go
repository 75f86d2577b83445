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

// LoadMeta reads what AppendMeta wrote.
func (s *Store) LoadMeta(r *record.Reader) {
	s.loading.eventCount = r.Uvarint()
	s.events.dropped.revision = r.Uvarint()
	s.events.dropped.wall = r.Varint()
}

// LoadEnd adds the end record of a revision. r is past the version byte. It is in no list before Loaded.
func (s *Store) LoadEnd(revision uint64, r record.Reader) error {
	end := readEnd(&r)
	if err := r.Err(); err != nil {
		return err
	}

	switch revision {
	case end.Revision:
	case end.Epoch:
		return fmt.Errorf("end record of epoch %d has the key format of an older, unsupported build: %w", end.Epoch, record.ErrInconsistent)
	default:
		return fmt.Errorf("end record of epoch %d: %w", end.Epoch, record.ErrInconsistent)
	}

	s.loading.ends = append(s.loading.ends, end)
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
	if err := s.insertLoadedEvents(); err != nil {
		return err
	}
	s.loading = loading{}
	return nil
}

// loaded checks the loaded end records and inserts them in order. Call it after lease.Table.Loaded.
func (t *endTable) loaded(list []*End) error {
	slices.SortFunc(list, func(a, b *End) int { return cmp.Compare(a.Revision, b.Revision) })
	for i, end := range list {
		_, alive := t.leases.FindEpoch(end.Epoch)
		isAhead := end.Revision > t.core.Revision || end.ended > t.core.ClusterMS
		isDuplicate := i > 0 && list[i-1].Revision == end.Revision
		if alive || isAhead || isDuplicate {
			return fmt.Errorf("end record of epoch %d: %w", end.Epoch, record.ErrInconsistent)
		}
		t.insert(end)
	}

	t.made = 0
	return nil
}

// insertLoadedEvents puts the loaded events into the event log, in order, and checks them.
func (s *Store) insertLoadedEvents() error {
	log := &s.events
	list := s.loading.events
	slices.SortFunc(list, func(a, b loggedEvent) int { return cmp.Compare(a.revision, b.revision) })
	if uint64(len(list)) != s.loading.eventCount || log.dropped.revision > s.core.Revision {
		return fmt.Errorf("found %d events, expected %d: %w", len(list), s.loading.eventCount, record.ErrInconsistent)
	}

	log.newest.Reserve(len(list))
	wallMustRise := s.core.Rules < core.ClockStepRules
	last := log.dropped.revision
	cluster := uint64(0)
	wall := log.dropped.wall
	for _, e := range list {
		h := e.record.head()
		isOutOfOrder := e.revision <= last || h.cluster < cluster
		if isOutOfOrder || wallMustRise && h.wall < wall {
			return fmt.Errorf("event of revision %d: %w", e.revision, record.ErrInconsistent)
		}
		last = e.revision
		cluster = h.cluster
		wall = h.wall

		log.add(e.revision, e.record)
		s.core.Sum += digestEvent(e.revision, e.record)
	}

	isAhead := last > s.core.Revision || cluster > s.core.ClusterMS
	if isAhead || wallMustRise && wall > s.core.Wall {
		return fmt.Errorf("events up to revision %d: %w", last, record.ErrInconsistent)
	}

	log.made = 0
	log.added = 0
	log.stored = s.core.Revision
	return nil
}
