// Package inventory says what each thing of a cluster is: its kind, its name, its state, since when, and why.
//
// A thing with an open incident has the state that the incident gives it. Any other thing has the state of its
// leases. Services, machines and jobs are computed once for all requests. There can be millions of the other
// kinds, so requests read those from the replica, page by page.
package inventory

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/health"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
)

// The pause after a snapshot grows with the things that it had to compute. It grows quickly up to shortPause, so that
// small installations are always fresh, and from then on by several times the work.
const (
	shortPause         = 250 * time.Millisecond
	shortPausePerThing = 100 * time.Microsecond
	pausePerThing      = 10 * time.Microsecond
)

// Caller says what the sender of a request may see.
type Caller interface {
	CoversNamespace(ns string) bool
	OwnsCluster() bool
	CountsAllMail() bool
	MayCountMail(ns, id string) bool
}

// Source takes snapshots. Its calls must not overlap.
type Source struct {
	Incidents func() *ledger.Snapshot
	Jobs      *job.Lister

	last     *Snapshot
	suspects suspectCache
}

// Snapshot has the things of all namespaces. It computes a namespace when a request first needs it, and is safe for
// concurrent use.
type Snapshot struct {
	Services *health.Summary

	view     ledger.View
	now      wire.Time
	jobs     *job.Lister
	suspects *suspectCache
	jobIDs   func() map[string][]string
	records  func() map[string][]*incident.Incident // see recordsByNamespace
	ends     func() map[string][]*incident.Incident // see endsByNamespace
	work     atomic.Int64                           // things computed

	mu         sync.Mutex // guards namespaces
	namespaces map[string]func() *namespace
}

// Take returns a new snapshot, and how long to wait before the next.
func (src *Source) Take(view ledger.View) (s *Snapshot, pause time.Duration) {
	var before *health.Summary
	if src.last != nil {
		work := time.Duration(src.last.work.Load())
		before, pause = src.last.Services, max(min(shortPause, work*shortPausePerThing), work*pausePerThing)
	}

	s = &Snapshot{Services: health.SummarizeThings(view, src.Incidents, before), view: view, jobs: src.Jobs, namespaces: map[string]func() *namespace{}}
	view(func(r *registry.Replica, mono time.Duration) { s.now = wire.Time(r.WallNow(mono)) })
	s.jobIDs, s.records = sync.OnceValue(s.readJobIDs), sync.OnceValue(s.recordsByNamespace)
	s.ends = sync.OnceValue(s.endsByNamespace)
	s.suspects = &src.suspects

	if src.last = s; s.Services != before {
		pause = max(pause, s.Services.Pause())
	}
	return s, pause
}

func (s *Snapshot) readJobIDs() map[string][]string {
	ids := s.jobs.IDs(s.view)
	for _, of := range ids {
		s.work.Add(int64(len(of) / cheapPerThing))
	}
	return ids
}

// recordsByNamespace returns the open incidents, the gravest first. After them come the records of subjects that are
// short without an incident, because that is within their grace, tolerated or dismissed.
func (s *Snapshot) recordsByNamespace() map[string][]*incident.Incident {
	stored, records := s.Services.Incidents(), map[string][]*incident.Incident{}
	for _, in := range stored.Open {
		records[in.NS] = append(records[in.NS], in)
	}

	for _, in := range stored.Records {
		if in.Hidden && in.Healthy < in.Wanted && in.Subject.Kind != wire.SubjectJob && !in.IsAboutRequests() {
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
