package telemetry

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	keepDeadService = 24 * time.Hour   // how long a service without instances keeps its series
	keepLeftService = 10 * time.Minute // the same if none of them expired or failed, and others wait; it outlasts a redeployment
	refreshEvery    = time.Minute      // how often series are retired and their places given to others
	lookupsPerLock  = 1000             // services that a scrape looks up before it releases the replica
)

var (
	serviceAlive     = describe("service_alive", "Instances of a service in the state alive; draining and held ones do not count, nor do jobs beside other instances.", "namespace", "service")
	serviceDown      = describe("service_down", "1 while a service is down, and its incident is not silenced.", "namespace", "service")
	serviceExpired   = describe("service_expired_total", "Instances of a service that expired since this node started and caught up.", "namespace", "service")
	serviceFailed    = describe("service_failed_total", "Instances of a service that left as failed or were evicted since this node started and caught up.", "namespace", "service")
	servicesUnlisted = describe("services_unlisted", "Services that have instances but no series, because --service-metrics is reached.")
)

type serviceName struct{ ns, service string }

type series struct {
	serviceName
	expired uint64
	failed  uint64
	seen    int64 // when the service was last known to have an instance, in the log's wall time
	died    bool  // an instance has expired or failed, even if the counts do not include it

	// servedAt is like seen for instances that are no jobs. Unless it is 0, the service's jobs count for nothing.
	servedAt int64
	pinged   bool // one of those instances was pinged, so the incident of a job may be about it
}

// serviceCounts counts the instances of a service, and the jobs among them.
type serviceCounts struct{ alive, all, aliveJobs, jobs int }

func countsOf(r *registry.Replica, ns, service string) (c serviceCounts) {
	c.alive, c.all = r.Leases().Instances(ns, service)
	c.aliveJobs, c.jobs = r.Leases().JobInstances(ns, service)
	return c
}

// Services is a collector with series for a bounded number of services. Only instances count
// (see lease.Spec.IsInstance), so the rooms of presence never appear. A service keeps its
// series until it has no open incident, and has had no instance for keepDeadService. Before that, it
// gives them up only to a waiting service, and only if no instance has died: an alert may depend on them.
type Services struct {
	view      View
	incidents Incidents
	limit     int
	wake      chan struct{}

	mu     sync.Mutex // guards the fields below and the series; taken after the replica's lock
	listed map[serviceName]*series
	queued bool // older services may be waiting for a place, so only refresh lists services
	reload bool // refresh has not seen this replica yet
}

// NewServices returns a collector for at most limit services. If limit is not positive, it
// collects nothing.
func NewServices(view View, incidents Incidents, limit int) *Services {
	return &Services{view: view, incidents: incidents, limit: limit, wake: make(chan struct{}, 1), listed: make(map[serviceName]*series), queued: true, reload: true}
}

// Observe takes the events of an applied entry, under the replica's write lock. Expiries and
// failures count only if recent is true: a node that starts applies entries that it has
// counted before.
func (s *Services) Observe(events []history.Event, recent bool) {
	if len(events) == 0 || s.limit <= 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range events {
		e := &events[i]
		for _, l := range [...]*lease.Lease{e.Before, e.Lease} {
			if l == nil || !l.Spec.IsInstance() {
				continue
			}
			t := query.ServiceTrace{NS: l.NS, Service: l.Spec.Service, Pinged: l.Spec.Pinged, Seen: e.At, Expired: e.Type == history.EventExpired}
			t.Failed = e.EndRecord != nil && (e.EndRecord.Failed || e.EndRecord.Cause == lease.CauseEvicted)
			t.Job = !incident.Serves("", incident.Lease{Service: t.Service, Pinged: l.Spec.Pinged, Addressed: l.Spec.Address != "" || l.Spec.Port != 0})
			switch one := s.note(t, !s.queued); {
			case one == nil || !recent || t.Job && one.servedAt != 0:
			case t.Expired:
				one.expired++
			case t.Failed:
				one.failed++
			}
		}
	}
}

// note records that a service had an instance. It returns the series, which it adds if that
// is allowed and there is a place, or nil.
func (s *Services) note(t query.ServiceTrace, mayAdd bool) *series {
	one := s.listed[serviceName{t.NS, t.Service}]
	switch {
	case one != nil:
	case !mayAdd || len(s.listed) >= s.limit:
		s.queued = true
		return nil
	default:
		one = &series{serviceName: serviceName{strings.Clone(t.NS), strings.Clone(t.Service)}}
		s.listed[one.serviceName] = one
	}
	one.seen, one.died = max(one.seen, t.Seen), one.died || t.Expired || t.Failed
	if !t.Job {
		one.servedAt, one.pinged = max(one.servedAt, t.Seen, 1), one.pinged || t.Pinged
	}
	return one
}

// Reload reports that the replica was replaced. Existing series keep their counts. It may be
// called under the replica's lock.
func (s *Services) Reload() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queued, s.reload = true, true
	notify.Wake(s.wake)
}

// Run keeps the list of services up to date until ctx ends.
func (s *Services) Run(ctx context.Context) {
	if s.limit > 0 {
		keepRefreshing(ctx, s.wake, s.refresh)
	}
}

// keepRefreshing calls refresh now, periodically, and when woken, until ctx ends.
func keepRefreshing(ctx context.Context, wake <-chan struct{}, refresh func()) {
	tick := time.NewTicker(refreshEvery)
	defer tick.Stop()
	for {
		refresh()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-wake:
		}
	}
}

// locked calls f with both locks held.
func (s *Services) locked(f func(r *registry.Replica)) {
	s.view(func(r *registry.Replica, _ time.Duration) {
		s.mu.Lock()
		defer s.mu.Unlock()
		f(r)
	})
}

// refresh retires old series, and gives free places to the oldest services that have none.
// It copies these services under the locks and sorts them without.
func (s *Services) refresh() {
	var (
		found []query.ServiceTrace
		now   int64
	)
	troubled, open := s.troubledServices()
	s.locked(func(r *registry.Replica) {
		_, now = r.Now()
		s.retire(r, now, open)
		if s.queued && !s.reload { // before a reload, expiries in the new replica are unknown
			s.makePlaces(r, now)
		}
		if s.reload || s.queued && len(s.listed) < s.limit {
			found = r.Query().LiveServices()
		}
		if s.reload {
			found, s.reload = r.Query().AppendEndedInstances(found), false
		}
	})
	sorting.Func(found, func(a, b query.ServiceTrace) int { return cmp.Compare(a.Epoch, b.Epoch) })
	found = slices.DeleteFunc(found, func(t query.ServiceTrace) bool { return isOld(t.Seen, now) })
	for part := range slices.Chunk(append(troubled, found...), lookupsPerLock) {
		s.mu.Lock()
		s.add(part)
		s.mu.Unlock()
	}
	s.locked(func(r *registry.Replica) {
		if s.queued && !s.reload && len(s.listed) < s.limit {
			s.queued = false
			s.add(r.Query().LiveServices()) // some may have registered in the meantime
		}
	})
}

// troubledServices returns the services with an open incident, as a list and as a set.
func (s *Services) troubledServices() (list []query.ServiceTrace, set map[serviceName]bool) {
	set = map[serviceName]bool{}
	for _, in := range s.incidents().Open {
		if name := (serviceName{in.NS, in.Service}); mayName(in) {
			t := query.ServiceTrace{NS: in.NS, Service: in.Service, Seen: int64(in.Since), Failed: true, Job: !lostInstance(in)}
			list, set[name] = append(list, t), true
		}
	}
	return list, set
}

func (s *Services) add(found []query.ServiceTrace) {
	for _, t := range found {
		s.note(t, true)
	}
}

func (s *Services) retire(r *registry.Replica, now int64, troubled map[serviceName]bool) {
	for name, one := range s.listed {
		if one.servedAt != 0 && isOld(one.servedAt, now) && !troubled[name] {
			if c := countsOf(r, name.ns, name.service); c.all > c.jobs {
				one.servedAt = now
			} else { // it may have moved to pings
				one.servedAt, one.pinged = 0, false
			}
		}
		if !isOld(one.seen, now) || troubled[name] {
			continue
		}
		if _, all := r.Leases().Instances(name.ns, name.service); all > 0 {
			one.seen = now
		} else {
			delete(s.listed, name)
		}
	}
}

// makePlaces retires services whose instances have left, the longest gone first, until every
// live service has a place.
func (s *Services) makePlaces(r *registry.Replica, now int64) {
	var left []*series
	missing := r.Leases().CountLiveServices() - s.limit
	for name, one := range s.listed {
		if _, all := r.Leases().Instances(name.ns, name.service); all == 0 {
			missing++
			if !one.died && now-one.seen > keepLeftService.Milliseconds() {
				left = append(left, one)
			}
		}
	}
	sorting.Func(left, func(a, b *series) int { return cmp.Compare(a.seen, b.seen) })
	for _, one := range left[:min(len(left), max(0, missing))] {
		delete(s.listed, one.serviceName)
	}
}

func isOld(seen, now int64) bool { return now-seen > keepDeadService.Milliseconds() }

// Describe implements prometheus.Collector.
func (*Services) Describe(ch chan<- *prometheus.Desc) {
	send(ch, serviceAlive, serviceDown, serviceExpired, serviceFailed, servicesUnlisted)
}

// Collect implements prometheus.Collector.
func (s *Services) Collect(ch chan<- prometheus.Metric) {
	if s.limit <= 0 {
		return
	}
	rows, unlisted := s.read()
	markIncidents(rows, s.incidents())
	for _, row := range rows {
		if catalog.IsRecordNS(row.ns) { // no user has this service
			continue
		}
		if !row.dismissed { // which ends the alerts that last for as long as this is 0
			ch <- gauge(serviceAlive, cmp.Or(row.alive, row.devices), row.ns, row.service)
		}
		down := 0
		if row.down {
			down = 1
		}
		ch <- gauge(serviceDown, down, row.ns, row.service)
		ch <- sample(serviceExpired, prometheus.CounterValue, float64(row.expired), row.ns, row.service)
		ch <- sample(serviceFailed, prometheus.CounterValue, float64(row.failed), row.ns, row.service)
	}
	ch <- gauge(servicesUnlisted, unlisted)
}

type serviceRow struct {
	series
	alive, all int
	devices    int // those online, in a service without instances
	down       bool
	judged     bool // the service's own incident has decided down
	dismissed  bool // it has had no instance since an incident was dismissed, and has no open one
}

// read returns the listed services, and how many others have instances.
func (s *Services) read() (rows []serviceRow, unlisted int) {
	var full bool
	s.locked(func(r *registry.Replica) {
		rows = make([]serviceRow, 0, len(s.listed))
		for _, one := range s.listed {
			rows = append(rows, serviceRow{series: *one})
		}
		unlisted, full = r.Leases().CountLiveServices(), len(s.listed) >= s.limit
	})
	for part := range slices.Chunk(rows, lookupsPerLock) {
		s.view(func(r *registry.Replica, _ time.Duration) {
			for i := range part {
				row := &part[i]
				c := countsOf(r, row.ns, row.service)
				if row.alive, row.all = c.alive, c.all; row.servedAt != 0 {
					row.alive, row.all, row.seen = c.alive-c.aliveJobs, c.all-c.jobs, row.servedAt
				} else if c.all == 0 {
					row.devices = r.Presence().Count(row.ns, row.service).Owners
				}
				unlisted -= min(c.all, 1)
			}
		})
	}
	if !full { // a difference only means that the replica changed between the locks
		return rows, 0
	}
	return rows, max(0, unlisted)
}
