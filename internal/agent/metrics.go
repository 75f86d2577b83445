package agent

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rollcall/rollcall/internal/agent/link"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	metricPrefix = "rollcall_agent_"
	maxScrapes   = 4
)

// metrics are what an agent serves at /metrics.
type metrics struct {
	registry *prometheus.Registry
	checks   *prometheus.Registry // apart, because its labels name checks and services
	refusals *prometheus.CounterVec
	reloaded prometheus.Gauge
}

func newMetrics(store *state.Store, l *link.Link) *metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	with := promauto.With(registry)
	gauge := func(name, help string, labels prometheus.Labels, value func() float64) {
		with.NewGaugeFunc(prometheus.GaugeOpts{Name: metricPrefix + name, Help: help, ConstLabels: labels}, value)
	}
	counter := func(name, help string, value func() uint64) {
		with.NewCounterFunc(prometheus.CounterOpts{Name: metricPrefix + name, Help: help}, func() float64 { return float64(value()) })
	}
	checks := func(status string, count func(state.Stats) int) {
		gauge("checks", "Checks of this machine.", prometheus.Labels{"status": status}, func() float64 { return float64(count(store.Stats())) })
	}
	gauge("services", "Services of this machine.", nil, func() float64 { return float64(store.Stats().Services) })
	checks(catalog.Passing, func(s state.Stats) int { return s.Passing })
	checks(catalog.Warning, func(s state.Stats) int { return s.Warning })
	checks(catalog.Critical, func(s state.Stats) int { return s.Critical })
	counter("probes_total", "Probes that have ended.", func() uint64 { return store.Stats().Probes })
	gauge("connected", "1 while the agent holds the lease of its machine.", nil, func() float64 { return oneIf(l.Stats().Connected) })
	gauge("in_sync", "1 while the cluster has all services as they are.", nil, func() float64 { return oneIf(l.Stats().InSync) })
	counter("sync_failures_total", "Attempts to copy services to the cluster that failed or were refused.", func() uint64 { return l.Stats().Failures })
	gauge("staleness_seconds", "How old the agent's view of the catalog may be.", nil, func() float64 { return l.Stats().Staleness.Seconds() })

	perCheck := prometheus.NewRegistry()
	perCheck.MustRegister(newCheckCollector(store))
	return &metrics{
		registry: registry,
		checks:   perCheck,
		refusals: with.NewCounterVec(prometheus.CounterOpts{Name: metricPrefix + "refusals_total", Help: "Requests that the agent refused."}, []string{"code"}),
		reloaded: with.NewGauge(prometheus.GaugeOpts{Name: metricPrefix + "reload_success", Help: "1 if the files of services were last read without an error."}),
	}
}

// handler serves the metrics. It includes those of the single checks if maySeeChecks allows that.
func (m *metrics) handler(maySeeChecks func(*http.Request) bool) http.Handler {
	options := promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes}
	totals := promhttp.HandlerFor(m.registry, options)
	all := promhttp.HandlerFor(prometheus.Gatherers{m.registry, m.checks}, options)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if maySeeChecks(r) {
			all.ServeHTTP(w, r)
		} else {
			totals.ServeHTTP(w, r)
		}
	})
}

func (m *metrics) noteReload(err error) { m.reloaded.Set(oneIf(err == nil)) }

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
