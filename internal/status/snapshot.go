package status

import (
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// The pause after a snapshot grows with its work. It grows quickly up to shortPause, so that small installations are
// always fresh, and from then on by several times the work.
const (
	shortPause         = 250 * time.Millisecond
	shortPausePerThing = 100 * time.Microsecond
	pausePerThing      = 10 * time.Microsecond
)

// Work is counted in things that were read again. These say how many other items take as long as one.
const (
	cheapPerThing   = 8 // names or incidents
	recordsPerThing = 3 // events or end records
)

// Caller says what the sender of a request may see.
type Caller interface {
	CoversNamespace(ns string) bool
	OwnsCluster() bool
	CountsAllMail() bool
	MayCountMail(ns, id string) bool
}

// Snapshot has the things of all namespaces at one moment. It is safe for concurrent use.
type Snapshot struct {
	view      ledger.View
	listed    listing[*contents]
	incidents *ledger.Snapshot
	overflows map[string][]*incident.Incident // see replay

	now       wire.Time
	wall      int64 // of the last entry
	keptSince int64 // see replay

	// These are computed when a request first needs them.
	names       func() []string                        // see listNames
	rankedNames func() []string                        // see rankNames
	records     func() map[string][]*incident.Incident // see recordsByNamespace
	ends        func() map[string][]*incident.Incident // see endsByNamespace
	work        atomic.Int64

	mu         sync.Mutex // guards namespaces
	namespaces map[string]func() *namespace
}

// newSnapshot takes a replay that has just been published.
func newSnapshot(r *replay) *Snapshot {
	s := &Snapshot{
		view:       r.view,
		listed:     r.listed,
		incidents:  r.incidents,
		overflows:  r.overflows,
		wall:       r.wall,
		keptSince:  r.keptSince,
		namespaces: map[string]func() *namespace{},
	}
	s.view(func(r *registry.Replica, mono time.Duration) { s.now = wire.Time(r.WallNow(mono)) })

	s.names = sync.OnceValue(s.listNames)
	s.rankedNames = sync.OnceValue(s.rankNames)
	s.records = sync.OnceValue(s.recordsByNamespace)
	s.ends = sync.OnceValue(s.endsByNamespace)

	s.work.Store(int64(r.work))
	r.work = 0
	return s
}

// Pause returns how long a caller should wait before it takes the next snapshot, so that snapshots take a bounded
// share of a core. It grows as requests use this one.
func (s *Snapshot) Pause() time.Duration {
	work := time.Duration(s.work.Load())
	return max(min(shortPause, work*shortPausePerThing), work*pausePerThing)
}

// Now returns the time of the snapshot by the leader's clock, which dates all records.
func (s *Snapshot) Now() time.Time { return s.now.Time() }

func (s *Snapshot) contentsOf(ns string) *contents {
	if c, found := s.listed.find(ns); found {
		return c
	}
	return emptyContents(ns)
}

// listNames returns the namespaces that have a lease, an end record, a thing or an expectation, in order.
func (s *Snapshot) listNames() []string {
	var names []string
	for _, c := range s.listed {
		if c.inUse {
			names = append(names, c.name)
		}
	}

	others := map[string]bool{}
	for _, in := range s.incidents.Open {
		others[in.NS] = true
	}
	for rest := s.incidents.Expectations; len(rest) > 0; rest = rest[len(expectationsIn(rest, rest[0].NS)):] {
		others[rest[0].NS] = true
	}

	names = slices.AppendSeq(names, maps.Keys(others))
	slices.Sort(names)
	s.work.Add(int64(len(names) / cheapPerThing))
	return slices.Compact(names)
}

// expectationsIn returns the part of a list by namespace that belongs to one.
func expectationsIn(list []wire.Expectation, ns string) []wire.Expectation {
	from := sort.Search(len(list), func(i int) bool { return list[i].NS >= ns })
	to := sort.Search(len(list), func(i int) bool { return list[i].NS > ns })
	return list[from:to]
}

// recordsByNamespace returns the open incidents, the gravest first. After them come the hidden shortages.
func (s *Snapshot) recordsByNamespace() map[string][]*incident.Incident {
	stored, records := s.incidents, map[string][]*incident.Incident{}
	for _, in := range stored.Open {
		records[in.NS] = append(records[in.NS], in)
	}

	for _, in := range stored.Records {
		if isHiddenShortage(in) {
			records[in.NS] = append(records[in.NS], in)
		}
	}
	s.work.Add(int64(len(stored.Records) / cheapPerThing))
	return records
}

func (s *Snapshot) namespace(name string) *namespace {
	s.mu.Lock()
	build := s.namespaces[name]
	if build == nil {
		build = sync.OnceValue(func() *namespace { return newNamespace(s, name) })
		s.namespaces[name] = build
	}
	s.mu.Unlock()

	return build()
}

// read calls f with the locked replica.
func (s *Snapshot) read(f func(*registry.Replica)) {
	s.view(func(r *registry.Replica, _ time.Duration) { f(r) })
}
