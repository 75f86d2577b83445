package job

import (
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/tables"
)

var stateOrder = []string{wire.JobFailed, wire.JobHung, wire.JobLate, wire.JobRunning, wire.JobWaiting, wire.JobOK, wire.JobPaused}

// Lister lists jobs, and decodes a record again only when it has changed. Its zero value is ready for concurrent use.
type Lister struct {
	mu    sync.Mutex                   // guards known
	known map[string]map[string]listed // by namespace and id, and only jobs with a record; the inner maps never change
}

// listed is a job as a list shows it, with all that this depends on.
type listed struct {
	version
	job wire.Job
}

type version struct {
	basis
	revision uint64 // of the live lease
}

// load returns the jobs among some ids of a namespace that have a prefix, by id. It remembers what it knew of the others.
func (l *Lister) load(view ledger.View, ns string, ids []string, prefix string) []wire.Job {
	l.mu.Lock()
	before := l.known[ns]
	l.mu.Unlock()

	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	jobs, known := make([]wire.Job, 0, len(ids)), make(map[string]listed, len(before))
	for _, id := range ids {
		if !strings.HasPrefix(id, prefix) {
			if old, ok := before[id]; ok {
				known[id] = old
			}
			continue
		}

		var now version
		view(func(r *registry.Replica, _ time.Duration) {
			now = version{readBasis(r, core.Identity{NS: ns, ID: id}), r.Leases().RevisionOf(ns, id)}
		})
		if same, ok := before[id]; ok && same.version == now {
			jobs, known[id] = append(jobs, same.job), same
			continue
		}

		if j := Load(view, ns, id); j.exists {
			jobs = append(jobs, j.Wire(false))
			if j.basis == now.basis && j.dependsOnlyOnBasis() {
				known[id] = listed{now, jobs[len(jobs)-1]}
			}
		}
		runtime.Gosched() // renewals go first
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if delete(l.known, ns); len(known) > 0 {
		if l.known == nil {
			l.known = map[string]map[string]listed{}
		}
		l.known[ns] = known
	}
	return jobs
}

// idsIn returns the ids of a namespace that may be jobs. They are in no order, and may be repeated.
func idsIn(view ledger.View, ns string) (ids []string) {
	view(func(r *registry.Replica, _ time.Duration) { ids = r.Query().PingedIDs(ns) })
	for _, who := range ledger.JobIDsIn(view, ns) {
		ids = append(ids, who.ID)
	}
	return ids
}

// forgetEmptied forgets the namespaces that no longer have the record of a job, since nobody may list them again.
func (l *Lister) forgetEmptied(view ledger.View) {
	l.mu.Lock()
	defer l.mu.Unlock()

	view(func(r *registry.Replica, _ time.Duration) {
		maps.DeleteFunc(l.known, func(ns string, _ map[string]listed) bool { return !r.Tables().HasRecordsIn(tables.Jobs, ns) })
	})
}

// dependsOnlyOnBasis reports whether a list shows the job the same as time passes, and as its lease is renewed.
func (j *Job) dependsOnlyOnBasis() bool {
	return j.basis.stored != "" && !j.foreign && j.warning().changesAt == 0
}

// List returns the jobs of a namespace whose ids have a prefix, by state and then by id. A service, unless
// it is empty, selects its jobs.
func (l *Lister) List(view ledger.View, ns, service, prefix string) []wire.Job {
	l.forgetEmptied(view)
	jobs := slices.DeleteFunc(l.load(view, ns, idsIn(view, ns), prefix), func(j wire.Job) bool { return service != "" && j.Service != service })

	sorted := make([]wire.Job, 0, len(jobs))
	for rank := range stateOrder {
		for i := range jobs {
			if max(0, slices.Index(stateOrder, jobs[i].State)) == rank {
				sorted = append(sorted, jobs[i])
			}
		}
	}
	return sorted
}
