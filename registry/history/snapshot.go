package history

import "slices"

// The work of one step of a Census, which takes about 0.1 ms.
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

// BaseLease is a lease of a Census.
type BaseLease struct {
	ID        string
	Epoch     uint64
	GrantedAt int64
	Service   uint32 // index in Census.Services, which may have a name more than once
	Traits
	Changed bool // since its grant
}

// ServiceName names a service.
type ServiceName struct{ NS, Service string }

// Mark is equal for two moments at which a Census has the same records. Renewals and mail do
// not change it.
type Mark struct {
	replica        *byte
	first, dropped uint64
	leases, events int
	ends           [EndLists]int
	removedEnds    int
	droppedAt      int64
}

// SameReplica reports whether the replica was not replaced between two marks, by a snapshot or a restore.
func (m Mark) SameReplica(other Mark) bool { return m.replica == other.replica }

// Continues reports whether every change of a lease since an earlier mark has had an event.
func (m Mark) Continues(earlier Mark) bool {
	return m.SameReplica(earlier) && m.first == earlier.first
}

// DroppedSince reports whether an event or an end record was dropped since an earlier mark.
func (m Mark) DroppedSince(earlier Mark) bool {
	return m.dropped != earlier.dropped || m.removedEnds != earlier.removedEnds
}

// BaseAt returns the BaseAt of a Census with this mark.
func (m Mark) BaseAt() int64 {
	if m.dropped > m.first {
		return m.droppedAt
	}
	return 0
}

// Mark returns the mark that a Census would have now.
func (r *Reader) Mark() Mark {
	var ends [EndLists]int
	for i := range ends {
		ends[i] = r.ends.lists[i].count
	}
	return Mark{r.id, r.core.First, r.events.dropped.revision, r.leases.Len(), r.events.count, ends, r.ends.removed, r.events.dropped.wall}
}

// Step copies some records, and reports whether all are copied; call Finish then. If the replica
// was replaced or has dropped events that c has not read, c starts over, and restarted is true.
func (c *Snapshot) Step(r *Reader) (done, restarted bool) {
	g := &r.events
	if c.Mark.replica != r.id || g.dropped.revision > c.read {
		restarted = c.Mark.replica != nil
		c.begin(r)
	}
	from := g.indexAfter(c.read)
	to := min(g.count, from+snapshotEventStep)
	for i := from; i < to; i++ {
		e := g.at(i)
		c.Events, c.read = append(c.Events, KeptEvent{e.record, e.revision}), e.revision
	}
	if to < g.count || c.copyEnds() || c.copyLeases(r) {
		return false, restarted
	}
	c.ClusterMS, c.Wall = r.core.ClusterMS, r.core.Wall
	return true, restarted
}

func (c *Snapshot) begin(r *Reader) {
	base, ends := r.events.dropped.revision, c.Ends
	*c = Snapshot{Mark: r.Mark(), Base: base, read: base, Events: c.Events[:0], Leases: c.Leases[:0]}
	c.BaseAt = c.Mark.BaseAt()
	for i := range c.nextEnd {
		c.Ends[i], c.nextEnd[i] = ends[i][:0], r.ends.lists[i].oldest
	}
}

// NewSnapshot returns a Census with the memory for a replica of that mark, so that no step has to
// allocate much.
func NewSnapshot(m Mark) *Snapshot {
	c := &Snapshot{Events: make([]KeptEvent, 0, m.events+m.events/16)}
	if m.dropped > m.first {
		c.Leases = make([]BaseLease, 0, m.leases+m.leases/16)
		for i, n := range m.ends {
			c.Ends[i] = make([]KeptEnd, 0, n)
		}
	}
	return c
}

// copyEnds reports whether more end records follow. A forgotten record still leads to the next one.
func (c *Snapshot) copyEnds() (more bool) {
	for i, e := range c.nextEnd {
		for n := 0; e != nil && e.Revision <= c.Base; n, e = n+1, e.next {
			if n == snapshotEndStep {
				c.nextEnd[i] = e
				return true
			}
			if !e.pinned { // without the other records of its time it would suggest an outage
				c.Ends[i] = append(c.Ends[i], KeptEnd{e, e.Revision, e.Epoch})
			}
		}
		c.nextEnd[i] = nil
	}
	return false
}

// copyLeases copies leases that have not changed since Base, and reports whether more follow.
func (c *Snapshot) copyLeases(s *Reader) (more bool) {
	if c.nextSlot == 0 {
		c.settled = len(c.Events)
	}
	end := s.leases.Slots()
	for to := min(c.nextSlot+snapshotLeaseStep, end); c.nextSlot < to; c.nextSlot++ {
		if l := s.leases.At(uint32(c.nextSlot)); l.Epoch != 0 && l.Revision <= c.Base {
			traits := packedTraits(l.Packed.Details(), l.State, l.Port, l.HasRelations())
			c.Leases = append(c.Leases, BaseLease{l.ID(), l.Epoch, l.Granted, c.serviceOf(s, l.Group), traits, l.Revision != l.Epoch})
		}
	}
	return c.nextSlot < end
}

// serviceOf returns the index of a group in Services. The group of a lease that has lived since
// Base cannot have been reused.
func (c *Snapshot) serviceOf(s *Reader, number uint32) uint32 {
	if int(number) >= len(c.groups) {
		c.groups = append(c.groups, make([]uint32, len(s.leases.Groups())-len(c.groups))...)
	}
	if c.groups[number] == 0 {
		g := s.leases.Group(number)
		c.Services = append(c.Services, ServiceName{g.NS(), g.Service})
		c.groups[number] = uint32(len(c.Services))
	}
	return c.groups[number] - 1
}

// Finish adds the leases that changed after Base, from their first events. It needs no lock.
func (c *Snapshot) Finish() {
	var ch Change
	copied := len(c.Leases)
	late := make(map[uint64]bool) // epochs that a step may have copied before they changed
	for i, e := range c.Events {
		if e.Read(&ch); ch.Before.State == 0 || ch.Before.Revision > c.Base {
			continue
		}
		b := &ch.Before
		if name, n := (ServiceName{ch.NS, b.Service}), len(c.Services); n == 0 || c.Services[n-1] != name {
			c.Services = append(c.Services, name)
		}
		c.Leases = append(c.Leases, BaseLease{ch.ID, b.Epoch, b.GrantedAt, uint32(len(c.Services) - 1), b.Traits, b.Revision != b.Epoch})
		if i >= c.settled {
			late[b.Epoch] = true
		}
	}
	if len(late) > 0 {
		unchanged := slices.DeleteFunc(c.Leases[:copied], func(l BaseLease) bool { return late[l.Epoch] })
		c.Leases = append(unchanged, c.Leases[copied:]...)
	}
}
