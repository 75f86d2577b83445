package space

import (
	"sync"
	"time"

	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// state is the size of this node's replica at one moment. Reports of other nodes are seconds old, in
// which mail could fill a disk. So each node compares their budgets with the present size of its own state.
type state struct {
	registry.Usage
	stored uint64 // the size of state.db without its free pages
	waste  uint64 // by how much state.db exceeds the estimate, mostly in pages that are not full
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
	s.stored = disk.Written
	s.waste = t.waste.note(time.Now(), s.estimate(onDisk).total(), disk)
	return s
}

// estimate returns the load on one side by the replica's estimate alone.
func (s *state) estimate(on side) load {
	l := load{side: on, leases: on.of(s.Leases), mail: on.of(s.Mail), tombstones: on.of(s.Tombstones), incidents: on.of(s.Incidents)}
	for _, list := range s.Lists() {
		l.history += on.of(list.Footprint)
	}
	return l
}

// loadOn returns the load on a budget.
func (s *state) loadOn(b voterBudget) load {
	l := s.estimate(b.side)
	if b.side != onDisk {
		return l
	}

	// A report may be older than a deletion, so it counts in proportion.
	estimate := l.total()
	reported := scale(estimate, min(1, float64(b.Waste)/float64(max(1, subOrZero(b.node.Used, b.Waste)))))
	waste := max(s.waste, min(b.Waste, reported))

	// The history takes its part of the waste along when it gives way.
	ofHistory := scale(l.history, min(1, float64(waste)/float64(max(1, estimate))))
	l.history += ofHistory
	l.waste = subOrZero(waste, ofHistory)
	l.measured = s.stored
	return l
}

// peakSpan is longer than a deletion usually takes to reach state.db.
const peakSpan = 3 * time.Second

// wasteMeter compares state.db with the estimate. The file lags behind the replica, so it is compared with
// the highest estimate of the last two spans, and the waste shrinks in proportion to the estimate. Otherwise
// each trim would look like waste, and cause the next one. The zero value is ready.
type wasteMeter struct {
	mu             sync.Mutex
	since          time.Time // when the current span began
	written        uint64    // the size of state.db then
	current, older uint64    // the highest estimate of each span
}

// note takes an estimate, and returns the waste.
func (m *wasteMeter) note(now time.Time, estimate uint64, disk raftstore.StateSpace) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()

	fileFollows := disk.Written != m.written || disk.Written == disk.Used
	if fileFollows && now.Sub(m.since) >= peakSpan {
		m.since = now
		m.written = disk.Written
		m.older = m.current
		m.current = 0
	}

	m.current = max(m.current, estimate)
	peak := max(m.current, m.older, 1)
	return scale(subOrZero(disk.Written, peak), float64(estimate)/float64(peak))
}
