// Package health says how the services of a replica are doing, and how they did. It replays the kept
// end records and events once, then follows the new events, and adds the incidents, which say what is
// wrong. The resulting Summary serves requests about any namespace and any span of time.
// docs/reference/http.md defines the statuses.
package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry/history"
)

// Summary is the health of all services at one revision. It does not change.
type Summary struct {
	records, services int // how many were read

	replay     *replay // which moves on
	mark       history.Mark
	keptSince  int64
	incidents  *ledger.Snapshot
	overflows  map[string]wire.Time // by namespace: since when it has been full
	wall       int64                // of the last entry
	namespaces map[string]*namespace
	ordered    []*namespace // those that clients can name, with trouble first
}

type namespace struct {
	name   string
	listed []*service // of its roster
	all    []*service // the same, and then those that only have incidents
	deaths []int64    // in order

	withIncidents map[string]*service // copies of the services that are or were in trouble, with their incidents
	counts        wire.Counts

	// Only a summary of things has these.
	others Others
	alarms int // open incidents that are not silenced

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
	copiesPerRecord = 8 // points or ailing ids that take as long as a record
)

// Pause returns how long to wait before the next summary, so that summaries take a bounded share
// of a core.
func (s *Summary) Pause() time.Duration {
	return max(minPause, time.Duration(s.records)*pausePerRecord+time.Duration(s.services)*pausePerService)
}

// Summarize reads a replica in short steps. It reuses what is still true of last, which may be nil,
// and returns last if neither the leases nor the incidents have changed. Calls that continue from
// the same summary must not overlap.
func Summarize(view ledger.View, incidents func() *ledger.Snapshot, last *Summary) *Summary {
	return summarize(view, incidents, last, false)
}

func summarize(view ledger.View, incidents func() *ledger.Snapshot, last *Summary, ofThings bool) *Summary {
	var r *replay
	var read int
	if last != nil {
		r, read = last.replay, last.replay.records
	}
	if r == nil || !r.follow(view) {
		r, read = newReplay(evaluator.TakeSnapshot(view), ofThings), 0
	}
	s := &Summary{records: r.records - read, replay: r, mark: r.mark, keptSince: r.keptSince, incidents: incidents(), wall: r.wall}
	if last != nil && last.replay == r && last.mark == s.mark && last.incidents == s.incidents {
		return last
	}
	if s.addIncidents(); ofThings {
		s.addDeclared()
	}
	for _, n := range s.namespaces {
		s.services += len(n.all)
		if n.finish(); !catalog.IsRecordNS(n.name) {
			s.ordered = append(s.ordered, n)
		}
	}
	slices.SortFunc(s.ordered, compareNamespaces)
	return s
}

func compareNamespaces(a, b *namespace) int {
	return cmp.Or(cmp.Compare(b.alarms, a.alarms), cmp.Compare(len(b.down), len(a.down)), cmp.Compare(len(b.degraded), len(a.degraded)), strings.Compare(a.name, b.name))
}

// finish sorts the services into their lists.
func (n *namespace) finish() {
	var guests []*service
	n.byName = make([]*service, 0, len(n.all))
	for _, s := range n.all {
		s = cmp.Or(n.withIncidents[s.name], s)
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
			} else if s.isPresent() && s.showsGuests() {
				guests = append(guests, s)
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
	n.byName = append(n.byName, guests...)
}

// searchServices finds a name in a list that is sorted by name.
func searchServices(list []*service, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(s *service, name string) int { return strings.Compare(s.name, name) })
}

// sortServices sorts by rank, the highest first, and then by name.
func sortServices(list []*service, rank func(*service) int64) {
	if len(list) < 2 {
		return
	}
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
	return !s.known && !s.inTrouble() || s.isJob() && s.status == wire.StatusStopped && live(s.counts) == 0 && live(s.guests) > 0
}

func addCounts(sum *wire.Counts, c wire.Counts) {
	sum.Alive += c.Alive
	sum.Draining += c.Draining
	sum.Critical += c.Critical
	sum.Held += c.Held
	sum.Missing += c.Missing
}
