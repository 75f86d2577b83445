package history

import "slices"

// The work of one step of a Snapshot, which takes about 0.1 ms.
const (
	snapshotEventStep = 8192
	snapshotEndStep   = 2048
	snapshotLeaseStep = 2048
)

// Snapshot is a consistent copy of all that a replica knows of the past and present of its leases.
// It is taken in steps, between which the replica may apply entries.
type Snapshot struct {
	Mark Mark // at the first step

	// Events has the events after the revision Base, oldest first.
	Events []KeptEvent
	Base   uint64
	// BaseAt is the wall time of Base, or 0 if the cluster began with it.
	BaseAt int64
	// Leases has the leases that lived at Base, as they were then, in no particular order.
	Leases   []BaseLease
	Services []ServiceName
	// Ends has the end records up to Base, in several lists, each oldest first.
	Ends [EndLists][]KeptEnd

	ClusterMS uint64 // of the last entry
	Wall      int64  // likewise

	read     uint64         // Events is complete up to this revision
	nextEnd  [EndLists]*End // nil when a list has been read
	nextSlot int
	settled  int      // the changes of so many Events came before the first lease was read
	groups   []uint32 // by the number of a group: its index in Services + 1
}

// BaseLease is a lease of a Snapshot.
type BaseLease struct {
	ID        string
	Epoch     uint64
	GrantedAt int64
	Service   uint32 // index in Snapshot.Services, which may have a name more than once
	Traits
	Changed bool // since its grant
}

// ServiceName names a service.
type ServiceName struct{ NS, Service string }

// NewSnapshot returns a Snapshot with the memory for a replica of that mark, so that no step has to
// allocate much.
func NewSnapshot(m Mark) *Snapshot {
	s := &Snapshot{Events: make([]KeptEvent, 0, m.events+m.events/16)}
	if m.dropped > m.first {
		s.Leases = make([]BaseLease, 0, m.leases+m.leases/16)
		for i, n := range m.ends {
			s.Ends[i] = make([]KeptEnd, 0, n)
		}
	}
	return s
}

// Step copies some records, and reports whether all are copied; call Finish then. If the replica
// was replaced or has dropped events that s has not read, s starts over, and restarted is true.
func (s *Snapshot) Step(r *Reader) (done, restarted bool) {
	log := &r.events
	if s.Mark.replica != r.id || log.dropped.revision > s.read {
		restarted = s.Mark.replica != nil
		s.begin(r)
	}

	from := log.indexAfter(s.read)
	to := min(log.count, from+snapshotEventStep)
	for i := from; i < to; i++ {
		e := log.at(i)
		s.Events = append(s.Events, e.kept())
		s.read = e.revision
	}
	if to < log.count || s.copyEnds() || s.copyLeases(r) {
		return false, restarted
	}

	s.ClusterMS = r.core.ClusterMS
	s.Wall = r.core.Wall
	return true, restarted
}

// begin starts the snapshot over, and keeps its memory.
func (s *Snapshot) begin(r *Reader) {
	base := r.events.dropped.revision
	ends := s.Ends
	*s = Snapshot{Mark: r.Mark(), Base: base, read: base, Events: s.Events[:0], Leases: s.Leases[:0]}
	s.BaseAt = s.Mark.BaseAt()
	for i := range s.nextEnd {
		s.Ends[i] = ends[i][:0]
		s.nextEnd[i] = r.ends.lists[i].oldest
	}
}

// copyEnds copies some end records, and reports whether more follow. The record at which it stopped
// may be forgotten meanwhile, but keeps its next pointer.
func (s *Snapshot) copyEnds() (more bool) {
	for i, e := range s.nextEnd {
		for n := 0; e != nil && e.Revision <= s.Base; n, e = n+1, e.next {
			if n == snapshotEndStep {
				s.nextEnd[i] = e
				return true
			}
			if !e.pinned { // without the other records of its time it would suggest an outage
				s.Ends[i] = append(s.Ends[i], KeptEnd{record: e, Revision: e.Revision, Epoch: e.Epoch})
			}
		}
		s.nextEnd[i] = nil
	}
	return false
}

// copyLeases copies leases that have not changed since Base, and reports whether more follow.
func (s *Snapshot) copyLeases(r *Reader) (more bool) {
	if s.nextSlot == 0 {
		s.settled = len(s.Events)
	}

	end := r.leases.Slots()
	for to := min(s.nextSlot+snapshotLeaseStep, end); s.nextSlot < to; s.nextSlot++ {
		l := r.leases.At(uint32(s.nextSlot))
		if l.Epoch == 0 || l.Revision > s.Base {
			continue
		}

		s.Leases = append(s.Leases, BaseLease{
			ID:        l.ID(),
			Epoch:     l.Epoch,
			GrantedAt: l.Granted,
			Service:   s.serviceOf(r, l.Group),
			Traits:    packedTraits(l.ID(), l.Packed.Details(), l.State, l.Port, l.HasRelations()),
			Changed:   l.Revision != l.Epoch,
		})
	}
	return s.nextSlot < end
}

// serviceOf returns the index of a group in Services. The group of a lease that has lived since
// Base cannot have been reused.
func (s *Snapshot) serviceOf(r *Reader, number uint32) uint32 {
	if int(number) >= len(s.groups) {
		s.groups = append(s.groups, make([]uint32, len(r.leases.Groups())-len(s.groups))...)
	}

	if s.groups[number] == 0 {
		group := r.leases.Group(number)
		s.Services = append(s.Services, ServiceName{NS: group.NS(), Service: group.Service})
		s.groups[number] = uint32(len(s.Services))
	}
	return s.groups[number] - 1
}

// Finish adds the leases that changed after Base, from their first events. It needs no lock.
func (s *Snapshot) Finish() {
	var ch Change
	copied := len(s.Leases)
	late := make(map[uint64]bool) // epochs that a step may have copied before they changed

	for i, e := range s.Events {
		e.Read(&ch)
		before := &ch.Before
		if before.State == 0 || before.Revision > s.Base {
			continue
		}

		name := ServiceName{NS: ch.NS, Service: before.Service}
		if n := len(s.Services); n == 0 || s.Services[n-1] != name {
			s.Services = append(s.Services, name)
		}
		s.Leases = append(s.Leases, BaseLease{
			ID:        ch.ID,
			Epoch:     before.Epoch,
			GrantedAt: before.GrantedAt,
			Service:   uint32(len(s.Services) - 1),
			Traits:    before.Traits,
			Changed:   before.Revision != before.Epoch,
		})
		if i >= s.settled {
			late[before.Epoch] = true
		}
	}

	if len(late) > 0 {
		unchanged := slices.DeleteFunc(s.Leases[:copied], func(l BaseLease) bool { return late[l.Epoch] })
		s.Leases = append(unchanged, s.Leases[copied:]...)
	}
}
