package evaluator

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// Source gives the readers of a node the incidents. It is safe for concurrent use.
type Source struct {
	view      ledger.View
	retention time.Duration
	records   *ledger.Reader

	mu    sync.Mutex // guards local
	local *local     // nil once the incidents are replicated
}

// NewSource returns a source that keeps ended incidents for a time; 0 means ledger.DefaultRetention.
func NewSource(view ledger.View, retention time.Duration) *Source {
	return &Source{view: view, retention: cmp.Or(retention, ledger.DefaultRetention), records: ledger.NewReader(view)}
}

// Stored returns the replicated records alone, and never evaluates.
func (s *Source) Stored() *ledger.Snapshot { return s.records.Read() }

// Snapshot returns the replicated records. A new cluster has none until the leader's first step, and neither has
// data from below core.IncidentRules. Until then it evaluates the node's own replica by the same rules, so that no
// outage looks resolved. The first call costs as much as an overview, and the result has only incidents.
func (s *Source) Snapshot() *ledger.Snapshot {
	stored := s.records.Read()
	s.mu.Lock()
	defer s.mu.Unlock()
	if stored.Replicated {
		s.local = nil
		return stored
	}
	var mark history.Mark
	s.view(func(r *registry.Replica, _ time.Duration) { mark = r.History().Mark() })
	if s.local == nil || !mark.SameReplica(s.local.mark) {
		s.local = &local{follower: follower{view: s.view, declared: s.records.Read}, records: map[uint64]*incident.Incident{}}
		s.local.keep = s.local.keepStep
	}
	return s.local.update(s.retention)
}

// local keeps the steps of an evaluation in memory.
type local struct {
	follower
	records  map[uint64]*incident.Incident
	position ledger.Cursor
	snapshot *ledger.Snapshot // nil if records has changed since
}

func (l *local) keepStep(result incident.Result) error {
	for _, in := range result.Changed {
		l.records[in.ID], l.snapshot = in, nil
	}
	for _, id := range result.Dropped {
		delete(l.records, id)
	}
	l.position = l.cursor(result)
	return nil
}

func (l *local) update(retention time.Duration) *ledger.Snapshot {
	if l.engine == nil || l.catchUp() != nil {
		// Both fail only if events are dropped meanwhile, and then the next call rebuilds again.
		_ = l.rebuild(l.arrange(retention), l.position, func() {})
		_ = l.catchUp()
	}
	_ = l.flush()
	return l.arrange(retention)
}

// arrange returns a snapshot of the records, and forgets those that it has no place for.
func (l *local) arrange(retention time.Duration) *ledger.Snapshot {
	if l.snapshot == nil {
		l.snapshot = ledger.NewSnapshot(slices.Collect(maps.Values(l.records)), retention, l.wall)
		clear(l.records)
		for _, in := range slices.Concat(l.snapshot.Records, l.snapshot.Ended) {
			l.records[in.ID] = in
		}
	}
	return l.snapshot
}
