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
	counter("probes_total", "HTTP, TCP and gRPC probes that have ended.", func() uint64 { return store.Stats().Probes })
	gauge("connected", "1 while the agent holds the lease of its machine.", nil, func() float64 { return oneIf(l.Stats().Connected) })
	gauge("in_sync", "1 while the cluster has all services as they are.", nil, func() float64 { return oneIf(l.Stats().InSync) })
	counter("sync_failures_total", "Attempts to copy services to the cluster that failed or were refused.", func() uint64 { return l.Stats().Failures })
	gauge("staleness_seconds", "How old the agent's view of the catalog may be.", nil, func() float64 { return l.Stats().Staleness.Seconds() })
	return &metrics{
		registry: registry,
		refusals: with.NewCounterVec(prometheus.CounterOpts{Name: metricPrefix + "refusals_total", Help: "Requests that the agent refused."}, []string{"code"}),
		reloaded: with.NewGauge(prometheus.GaugeOpts{Name: metricPrefix + "reload_success", Help: "1 if the files of services were last read without an error."}),
	}
}

func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes})
}

func (m *metrics) noteReload(err error) { m.reloaded.Set(oneIf(err == nil)) }

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
