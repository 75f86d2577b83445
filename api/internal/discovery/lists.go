// Package discovery serves the lists of targets that Prometheus and Traefik poll.
package discovery

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// Server serves the routes under /v1/sd.
type Server struct {
	*ops.Service
	targets *targetLists
}

// New returns a server with an empty cache.
func New(service *ops.Service) *Server {
	return &Server{service, newTargetLists()}
}

const (
	// maxTargets and maxTargetBytes limit one list. Its readers know no pages, and would take
	// a shortened list for the whole, so a longer one is refused.
	maxTargets     = 100_000
	maxTargetBytes = 64 << 20
	// maxCachedLists and maxCachedListBytes limit the cache of lists.
	maxCachedLists     = 1024
	maxCachedListBytes = maxTargetBytes
	// maxListWaiters is how many requests may wait for their turn to make a list, and
	// listTurnWithin for how long. Traefik gives up after 5 s.
	maxListWaiters = 1024
	listTurnWithin = 4 * time.Second
)

var (
	listWaiterPool = tenancy.Pool{Name: "requests that wait for a list of targets", Size: maxListWaiters}
	listBytesPool  = tenancy.Pool{Name: "bytes of lists of targets in flight", Size: 2 * maxTargetBytes}
)

// targetFormat encodes one list for a program that polls for its targets.
type targetFormat interface {
	// addLease adds a lease, and returns the approximate size of the list in bytes. Leases come
	// in the order of their ids. spec is valid only during the call.
	addLease(row *query.Row, spec *lease.Spec) (size int)
	// finishList returns the body, and whether it has no target.
	finishList() (body []byte, empty bool)
}

// targetList is an encoded answer, which requests share. It never changes.
type targetList struct {
	listPoint // before the first lease was read
	body      []byte
	empty     bool
	tooLarge  bool // there is no body
}

// listPoint is a state of the replica. Renewals do not change its revision.
type listPoint struct {
	version  registry.Version
	revision uint64
}

// covers reports whether p has every change that other has. The revisions of two replicas,
// such as those before and after a restore, cannot be compared.
func (p listPoint) covers(other listPoint) bool {
	return p.revision >= other.revision && (p.version.Reaches(other.version) || other.version.Reaches(p.version))
}

func (s *Server) readListPoint() (p listPoint) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) { p = listPoint{r.Version(), r.Revision()} })
	return p
}

// targetQuery decodes the filters of a request under /v1/sd. answerTargets returns their problem.
func targetQuery(r *exchange.Request) query.Query {
	return query.Query{NS: r.NS, Service: r.Query.Text(params.Service, params.IsName), Tags: r.Query.Tags(), States: r.Query.States()}
}

// answerTargets answers with all leases that match q, except those of tickets and of rooms of free text.
func (s *Server) answerTargets(ctx context.Context, r *exchange.Request, q query.Query, format targetFormat) (exchange.Response, error) {
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	key := r.HTTP.URL.Path + string(params.FilterKey(&q))
	tenant := r.Caller.Tenant()
	if err := s.Shares.Acquire(tenant, listWaiterPool, 1); err != nil {
		return exchange.Response{}, err
	}
	defer s.Shares.Release(tenant, listWaiterPool, 1)
	list, err := s.targets.findOrMake(ctx, key, s.readListPoint(), func() *targetList { return s.makeTargetList(q, format) })
	if err != nil {
		return exchange.Response{}, err
	}
	r.SetRevision(list.revision)
	if list.tooLarge {
		return exchange.Response{}, problem.Invalid(problem.FieldQuery, "the response would have more than %d leases or %d MiB: narrow the request with service or tag",
			maxTargets, maxTargetBytes>>20)
	}
	if r.Reading.Level == backend.Local { // otherwise a leader has vouched for the view
		// A list of all services says that nobody is alive in each service that it lacks.
		if err := r.Reading.Status.CheckDiscovery(list.empty || q.Service == ""); err != nil {
			return exchange.Response{}, err
		}
	}
	size := int64(len(list.body))
	if err := s.Shares.Acquire(tenant, listBytesPool, size); err != nil {
		return exchange.Response{}, err
	}
	r.OnRelease = func() { s.Shares.Release(tenant, listBytesPool, size) }
	return exchange.Response{Status: http.StatusOK, Raw: list.body, Shared: list}, nil
}

// makeTargetList reads the leases page by page, and encodes them while the replica is not
// locked. A lease that matches throughout is listed exactly once.
func (s *Server) makeTargetList(q query.Query, format targetFormat) *targetList {
	list := &targetList{listPoint: s.readListPoint()}
	var (
		rows  []query.Row
		spec  lease.Spec
		count int
	)
	q.Limit = wire.MaxLimit
	for page := (query.Page{More: true}); page.More; q.After = page.Next {
		s.Node.View(func(r *registry.Replica, mono time.Duration) { rows, page = r.Query().Rows(q, mono, rows[:0]) })
		for i := range rows {
			if rows[i].ByTicket() || !params.Discoverable(rows[i].Service) {
				continue
			}
			rows[i].Spec(&spec)
			if spec.Port != 0 { // leases that only show presence do not count
				count++
			}
			if format.addLease(&rows[i], &spec) > maxTargetBytes || count > maxTargets {
				list.tooLarge = true
				return list
			}
		}
	}
	list.body, list.empty = format.finishList()
	list.body = slices.Clone(list.body) // without the spare capacity
	return list
}

// targetLists keeps lists until the revision changes. It makes one list at a time, so that
// polling clients take one processor at most.
type targetLists struct {
	turn    chan struct{} // of capacity 1; held while a list is made
	waiting atomic.Int32

	mu          sync.Mutex // guards the fields below
	byKey       map[string]*targetList
	cachedBytes int
}

func newTargetLists() *targetLists {
	return &targetLists{turn: make(chan struct{}, 1), byKey: make(map[string]*targetList)}
}

// findOrMake returns a list that is not older than now.
func (ls *targetLists) findOrMake(ctx context.Context, key string, now listPoint, makeList func() *targetList) (*targetList, error) {
	if list := ls.findList(key, now); list != nil {
		return list, nil
	}
	if !ls.awaitTurn(ctx) {
		return nil, fmt.Errorf("%w: too many requests are waiting for lists of targets; poll less often, or use another node", backend.ErrOverloaded)
	}
	defer func() { <-ls.turn }()
	list := ls.findList(key, now)
	if list == nil {
		list = makeList()
		ls.keepList(key, list)
	}
	return list, nil
}

// awaitTurn reports whether the caller has got the turn.
func (ls *targetLists) awaitTurn(ctx context.Context) bool {
	defer ls.waiting.Add(-1)
	if ls.waiting.Add(1) > maxListWaiters {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, listTurnWithin)
	defer cancel()
	select {
	case ls.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (ls *targetLists) findList(key string, now listPoint) *targetList {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if list := ls.byKey[key]; list != nil && list.covers(now) {
		return list
	}
	return nil
}

// keepList adds a list to the cache, and removes arbitrary others to make room.
func (ls *targetLists) keepList(key string, list *targetList) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.removeList(key)
	for other := range ls.byKey {
		if len(ls.byKey) < maxCachedLists && ls.cachedBytes+len(list.body) <= maxCachedListBytes {
			break
		}
		ls.removeList(other)
	}
	ls.byKey[key] = list
	ls.cachedBytes += len(list.body)
}

// removeList removes a list from the cache. The caller holds mu.
func (ls *targetLists) removeList(key string) {
	if list := ls.byKey[key]; list != nil {
		ls.cachedBytes -= len(list.body)
		delete(ls.byKey, key)
	}
}
