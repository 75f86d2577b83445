package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// replay tracks a load, and the replay of renewals that follows it.
type replay struct {
	meta  bool   // the meta record was loaded
	from  uint64 // index of the packed renewals
	at    uint64 // index up to which renewals are applied
	wall  int64  // wall time at that index
	rules uint32 // rules level at that index
}

// Load adds one record of the state DB to an empty state. The records may come in any
// order. After the last one call LoadRenewals with the packed renewals, if there are any,
// and then Loaded. The log must then be replayed from the entry after ReplayFrom. Entries
// up to Index change nothing but renewals, and at Index the state has the same content and
// digest as it had when the state DB was written. Errors are [record.ErrMalformed] or
// [record.ErrInconsistent].
func (s *State) Load(kind record.Kind, key, value []byte) error {
	r := newReader(value)
	if r.Byte() != record.Version {
		return fmt.Errorf("load record of kind %d: version: %w", kind, record.ErrMalformed)
	}
	if err := s.loadRecord(kind, key, &r); err != nil {
		return fmt.Errorf("load record of kind %d, key %q: %w", kind, key, err)
	}
	return nil
}

func (s *State) loadRecord(kind record.Kind, key []byte, r *reader) error {
	switch kind {
	case record.KindMeta:
		return s.loadNamed(key, r)
	case record.KindLease:
		if len(key) == 8 {
			return s.loadLease(binary.BigEndian.Uint64(key), r)
		}
	case record.KindEndRecord:
		if len(key) == 8 {
			return s.history.LoadEnd(binary.BigEndian.Uint64(key), r.Reader)
		}
	case record.KindEvent:
		if len(key) == 8 {
			return s.history.LoadEvent(binary.BigEndian.Uint64(key), r.Reader)
		}
	default:
		return s.loadTopicRecord(kind, key, r)
	}
	return record.ErrMalformed
}

// loadNamed loads a record of record.KindMeta: the meta record, or a named record of a topic.
func (s *State) loadNamed(rawKey []byte, r *reader) error {
	key := string(rawKey)
	if key == metaKey {
		s.replay.meta = true
		s.loadMeta(r)
		return r.err()
	}

	if known, err := s.locks.Load(key, r.Reader); known {
		return err
	}
	if known, err := s.presence.Load(key, r.Reader); known {
		return err
	}
	if known, err := s.leases.LoadNamed(key, r.Reader); known {
		return err
	}
	return s.loadTopicRecord(record.KindMeta, rawKey, r)
}

func (s *State) loadLease(epoch uint64, r *reader) error {
	stored := lease.ReadRecord(&r.Reader)
	s.locks.LoadContender(epoch, &r.Reader)
	if err := r.err(); err != nil {
		return err
	}
	return s.leases.Load(epoch, &stored)
}

// Loaded ends a load: it builds the indexes and checks that the records belong
// together. The error is [record.ErrInconsistent].
func (s *State) Loaded() error {
	for _, step := range [...]func() error{
		s.checkLoadedMeta,
		s.indexLoadedLeases,
		s.history.Loaded,
		s.finishLoadedTopics,
		func() error { return s.locks.Loaded(s.markContender) },
		s.presence.Loaded,
		s.recallDevices,
	} {
		if err := step(); err != nil {
			return fmt.Errorf("finish load: %w", err)
		}
	}
	return nil
}

func (s *State) checkLoadedMeta() error {
	records := s.leases.LoadedRecords() + s.history.LoadedRecords()
	if !s.replay.meta && records > 0 {
		return fmt.Errorf("the meta record is missing: %w", record.ErrInconsistent)
	}
	if s.replay.from > s.core.Index {
		return fmt.Errorf("the renewals (index %d) are newer than the records (index %d): %w",
			s.replay.from, s.core.Index, record.ErrInconsistent)
	}
	return nil
}

func (s *State) indexLoadedLeases() error {
	if err := s.leases.Loaded(); err != nil {
		return err
	}
	s.leases.Each(func(_ uint32, l *lease.Live) { s.indexOwner(l) })
	return nil
}

// recallDevices recognizes the offline devices whose last-seen times were stored below DeviceRules,
// as far as their end records are kept.
func (s *State) recallDevices() error {
	for end := range s.history.Ends() {
		owner := s.presence.Find(end.NS, end.ID)
		if owner.WasSeen() && end.Details != "" && end.Details.Relations().Owner == end.ID {
			s.presence.RecallDevice(owner, end.Revision)
		}
	}
	return nil
}

// replayEntry applies an entry at or below the index of the state. The state DB already has
// all its changes, except for the renewals of leases that are still live.
func (s *State) replayEntry(at Position, e *Entry) Outcome {
	out := Outcome{Index: at.Index, Revision: s.core.Revision, Results: s.entry.makeResults(len(e.Commands))}
	if at.Index <= s.replay.at {
		return out
	}

	s.replay.at = at.Index
	s.replay.wall = nextWall(s.replay.rules, s.replay.wall, e.Wall)
	s.entry.wall = s.replay.wall
	s.entry.replayed = true

	for i, c := range e.Commands {
		s.entry.moment = lease.NewMoment(at.Index, i)
		switch c := c.(type) {
		case nil, *Check:
		case *SetRules:
			s.replay.rules = max(s.replay.rules, c.Level)
		default:
			if c.effect() == keepsRecords {
				out.Results[i] = c.apply(s)
			}
		}
	}
	return out
}
