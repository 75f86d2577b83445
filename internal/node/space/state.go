package space

import (
	"sync"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// state is the size of this node's replica at one moment. Reports of other nodes are seconds old, in
// which mail could fill a disk. So each node compares their budgets with the present size of its own state.
type state struct {
	registry.Usage
	stored uint64 // the measured size on disk
	waste  uint64 // the part of stored that the estimate lacks
}

// readState measures the replica. It also calls look with it, unless that is nil.
func (t *Tracker) readState(look func(*registry.Replica)) *state {
	s := new(state)
	t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) {
		s.Usage = r.Usage()
		if look != nil {
			look(r)
		}
	})

	disk, _ := t.cfg.Store.StateSpace()
	s.stored = disk.Used
	s.waste = subOrZero(disk.Used, t.diskEstimate.note(time.Now(), s.estimate(onDisk).total()))
	return s
}

// estimate returns the load on one side by the replica's estimate alone.
func (s *state) estimate(on side) load {
	l := load{leases: on.of(s.Leases), mail: on.of(s.Mail), tombstones: on.of(s.Tombstones), incidents: on.of(s.Incidents)}
	for _, list := range s.Lists() {
		l.history += on.of(list.Footprint)
	}
	return l
}

// loadOn returns the load on a budget.
func (s *state) loadOn(b voterBudget) load {
	l := s.estimate(b.side)
	if b.side == onDisk {
		l.measured = s.stored
		l.waste = max(s.waste, min(b.Waste, l.total())) // the report may be older than a deletion
	}
	return l
}

// peakSpan is longer than a deletion takes to reach state.db.
const peakSpan = 3 * time.Second

// recentPeak remembers the highest value of the last one or two peakSpans. The zero value is ready.
type recentPeak struct {
	mu             sync.Mutex
	since          time.Time
	current, older uint64
}

// note takes a value, and returns the peak.
func (p *recentPeak) note(now time.Time, value uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	if now.Sub(p.since) >= peakSpan {
		p.since = now
		p.older = p.current
		p.current = 0
	}
	p.current = max(p.current, value)
	return max(p.current, p.older)
}
