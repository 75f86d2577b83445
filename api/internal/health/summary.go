// Package health says how the services of a replica are doing, and how they did. It replays the kept
// end records and events once, into a Summary that serves requests about any namespace and any
// span of time. docs/reference/http.md has the rules.
package health

import (
	"cmp"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
)

// View calls its argument with a locked replica.
type View func(func(r *registry.Replica, mono time.Duration))

// Summary is the health of all services at one revision. It does not change.
type Summary struct {
	records, services int // how many were read

	mark       registry.CensusMark
	wall       int64 // of the last entry
	validUntil int64 // the wall time after which a status may change without an event
	keptSince  int64 // the time after which all events are kept; 0 if none was dropped
	namespaces map[string]*namespace
	ordered    []*namespace // those that clients can name, with trouble first
}

type namespace struct {
	name      string
	keptSince int64
	services  map[string]*service
	absent    map[string]*absence // by id; only during the replay

	counts wire.Counts
	deaths []int64 // in order

	// A service is in at most one of these lists.
	down, degraded, stopped []*service // the latest change first
	jobs                    []*service // finished ones, likewise
	byName                  []*service // without trouble; those with only guests last

	healed       []*service // those that had trouble and are neither down, degraded nor stopped, the latest first
	healedByName []int      // how many of healed, up to each index, are in byName
}

// The pause after a summary, which is several times its work (BenchmarkSummarize).
const (
	minPause        = 250 * time.Millisecond
	pausePerRecord  = 3 * time.Microsecond
	pausePerService = 10 * time.Microsecond
)

// Pause returns how long to wait before the next summary, so that summaries take a bounded share
// of a core.
func (s *Summary) Pause() time.Duration {
	return max(minPause, time.Duration(s.records)*pausePerRecord+time.Duration(s.services)*pausePerService)
}

// maxRestarts is how often a census may start over before it is taken in one view. That takes a
// log of events so short that it turns over between two steps.
const maxRestarts = 3

// Summarize reads a replica in short steps. It returns last, which may be nil, if the replica has
// not changed since.
func Summarize(view View, last *Summary) *Summary {
	var mark registry.CensusMark
	var wall int64
	view(func(r *registry.Replica, _ time.Duration) { mark, wall = r.CensusMark(), r.LastWall() })
	if last != nil && last.mark == mark && wall <= last.validUntil {
		return last
	}
	c := registry.NewCensus(mark)
	for done, restarts := false, 0; !done; runtime.Gosched() { // renewals go first
		view(func(r *registry.Replica, _ time.Duration) {
			var restarted bool
			if done, restarted = c.Step(r); restarted {
				restarts++
			}
			for restarts >= maxRestarts && !done {
				done, _ = c.Step(r)
			}
		})
	}
	c.Finish()
	s := &Summary{mark: c.Mark, wall: c.Wall, validUntil: math.MaxInt64, namespaces: make(map[string]*namespace)}
	r := replay{Census: c, summary: s}
	r.correctTimes()
	r.run()
	s.records = len(c.Leases) + len(c.Events) + 2*len(r.ends)
	for _, n := range s.namespaces {
		s.services += len(n.services)
		for _, svc := range n.byName {
			if svc.scaleDown(s.wall); svc.past != nil && svc.gaps > 0 {
				s.validUntil = min(s.validUntil, svc.gapsEnd)
			}
		}
		if n.finish(); !catalog.IsRecordNS(n.name) {
			s.ordered = append(s.ordered, n)
		}
	}
	slices.SortFunc(s.ordered, compareNamespaces)
	return s
}

func compareNamespaces(a, b *namespace) int {
	return cmp.Or(cmp.Compare(len(b.down), len(a.down)), cmp.Compare(len(b.degraded), len(a.degraded)), strings.Compare(a.name, b.name))
}

// finish sorts the services into their lists.
func (n *namespace) finish() {
	all := n.byName
	n.byName, n.absent = nil, nil
	for _, s := range all {
		s.finish()
		addCounts(&n.counts, s.counts)
		addCounts(&n.counts, s.guests)
		switch {
		case s.status == wire.StatusDown:
			n.down = append(n.down, s)
		case s.status == wire.StatusDegraded:
			n.degraded = append(n.degraded, s)
		case s.status == wire.StatusStopped && !s.isJob():
			n.stopped = append(n.stopped, s)
		default:
			if s.isFinished() {
				n.jobs = append(n.jobs, s)
			} else if s.isPresent() {
				n.byName = append(n.byName, s)
			}
			if s.past != nil && s.troubleAt != 0 {
				n.healed = append(n.healed, s)
			}
		}
	}
	for _, list := range [...][]*service{n.down, n.degraded, n.stopped, n.jobs} {
		sortServices(list, func(s *service) int64 { return s.statusSince })
	}
	sortServices(n.healed, func(s *service) int64 { return s.troubleAt })
	present := 0
	for _, s := range n.healed {
		if s.isPresent() {
			present++
		}
		n.healedByName = append(n.healedByName, present)
	}
	sortServices(n.byName, func(s *service) int64 {
		if s.showsGuests() {
			return 0
		}
		return 1
	})
	slices.Sort(n.deaths)
}

// sortServices sorts by rank, the highest first, and then by name.
func sortServices(list []*service, rank func(*service) int64) {
	type entry struct { // so that a comparison need not load the service
		rank int64
		name string
		*service
	}
	entries := make([]entry, len(list))
	for i, s := range list {
		entries[i] = entry{rank(s), s.name, s}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if a.rank != b.rank {
			return cmp.Compare(b.rank, a.rank)
		}
		return strings.Compare(a.name, b.name)
	})
	for i, e := range entries {
		list[i] = e.service
	}
}

// isFinished reports whether the service is a job that does not run.
func (s *service) isFinished() bool {
	return s.status == wire.StatusStopped && s.isJob() && s.name != "" && !s.isPresent()
}

func (s *service) isPresent() bool { return live(s.counts)+live(s.guests) > 0 }

// showsGuests reports whether the service has nothing to show but its guests.
func (s *service) showsGuests() bool {
	return !s.known || s.isJob() && s.status == wire.StatusStopped && live(s.counts) == 0 && live(s.guests) > 0
}

func addCounts(sum *wire.Counts, c wire.Counts) {
	sum.Alive += c.Alive
	sum.Draining += c.Draining
	sum.Critical += c.Critical
	sum.Held += c.Held
	sum.Missing += c.Missing
}
