package telemetry

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/status"
)

const (
	keepDeadService = 24 * time.Hour   // how long a service without instances keeps its series
	keepLeftService = 10 * time.Minute // the same if none of them has died, and others wait; it outlasts a redeployment
)

var (
	serviceAlive     = describe("service_alive", "Instances of a service in the state alive; draining and held ones do not count.", "namespace", "service")
	serviceDown      = describe("service_down", "1 while a service is down, and its incident is not silenced.", "namespace", "service")
	serviceExpired   = describe("service_expired_total", "Instances of a service that expired since this node started and caught up.", "namespace", "service")
	serviceFailed    = describe("service_failed_total", "Instances of a service that left as failed or were evicted since this node started and caught up.", "namespace", "service")
	servicesUnlisted = describe("services_unlisted", "Services that have instances but no series, because --service-metrics is reached.")
)

// Status returns the present states of all things. It must not be called under the replica's lock.
type Status func() *status.Snapshot

type serviceName struct{ ns, service string }

// Services is a collector with series for a bounded number of services. A service keeps its series until it has no
// open incident, and has had no instance for keepDeadService. Before that, it gives them up only to a waiting service,
// and only if its instances have all left cleanly: an alert may depend on the series of a dead one.
type Services struct {
	status Status
	limit  int

	mu     sync.Mutex // guards placed
	placed map[serviceName]bool
}

// NewServices returns a collector for at most limit services. If limit is not positive, it collects nothing.
func NewServices(status Status, limit int) *Services {
	return &Services{status: status, limit: limit}
}

// Describe implements prometheus.Collector.
func (*Services) Describe(ch chan<- *prometheus.Desc) {
	send(ch, serviceAlive, serviceDown, serviceExpired, serviceFailed, servicesUnlisted)
}

// Collect implements prometheus.Collector.
func (s *Services) Collect(ch chan<- prometheus.Metric) {
	if s.limit <= 0 {
		return
	}

	snapshot, placed, unlisted := s.place()
	for name := range placed {
		f := snapshot.FiguresOf(name.ns, name.service)
		if !f.Dismissed { // that ends the alerts which last for as long as this is 0
			ch <- gauge(serviceAlive, f.Alive, name.ns, name.service)
		}

		down := 0
		if f.Down {
			down = 1
		}
		ch <- gauge(serviceDown, down, name.ns, name.service)
		ch <- sample(serviceExpired, prometheus.CounterValue, float64(f.Expired), name.ns, name.service)
		ch <- sample(serviceFailed, prometheus.CounterValue, float64(f.Failed), name.ns, name.service)
	}
	ch <- gauge(servicesUnlisted, unlisted)
}

// place chooses the services of a new snapshot that have series. It also counts the others that have instances.
func (s *Services) place() (snapshot *status.Snapshot, placed map[serviceName]bool, unlisted int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	snapshot = s.status()
	placed = map[serviceName]bool{}
	var candidates []status.ServiceOutline
	for one := range snapshot.Services() {
		switch name := (serviceName{one.NS, one.Name}); {
		case isQuiet(one, keepDeadService):
		case s.placed[name] && !hasLeft(one):
			placed[name] = true
		default:
			candidates = append(candidates, one)
		}
	}

	free := s.limit - len(placed)
	if free > 0 && free < len(candidates) {
		slices.SortFunc(candidates, compareClaims)
	}
	for i, one := range candidates {
		if i < free {
			placed[serviceName{one.NS, one.Name}] = true
		} else if one.Live {
			unlisted++
		}
	}

	s.placed = placed
	return snapshot, placed, unlisted
}

// hasLeft reports whether a service has been without instances for a while, and none of them has died.
func hasLeft(s status.ServiceOutline) bool { return !s.Died && isQuiet(s, keepLeftService) }

// isQuiet reports whether a service has no open incident, and has had no instance for some time.
func isQuiet(s status.ServiceOutline, d time.Duration) bool {
	return !s.Live && !s.InTrouble && s.QuietFor > d
}

// compareClaims orders the services that wait for a place: those in trouble, then the oldest, and last those that have
// left, the longest gone at the end.
func compareClaims(a, b status.ServiceOutline) int {
	rank := func(s status.ServiceOutline) int {
		switch {
		case s.InTrouble:
			return 0
		case hasLeft(s):
			return 2
		}
		return 1
	}

	if hasLeft(a) && hasLeft(b) {
		return cmp.Compare(a.QuietFor, b.QuietFor)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.First, b.First))
}
