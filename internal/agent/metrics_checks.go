package agent

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

// statusValues are the exit codes of a Nagios plugin.
var statusValues = map[string]float64{catalog.Passing: 0, catalog.Warning: 1, catalog.Critical: 2}

// checkCollector exports up to three series for each check. It reads the store at each scrape, so they end with
// their check, and state.MaxChecks limits them. No label comes from a probe's URL or output.
type checkCollector struct {
	store                      *state.Store
	status, duration, failures *prometheus.Desc
}

func newCheckCollector(store *state.Store) *checkCollector {
	describe := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(metricPrefix+name, help, []string{"check", "service", "type"}, nil)
	}
	return &checkCollector{
		store:    store,
		status:   describe("check_status", "0 while the check passes, 1 while it warns, and 2 while it is critical."),
		duration: describe("check_duration_seconds", "How long the last probe of the check took, whatever its result."),
		failures: describe("check_failures_total", "Probes of the check that failed."),
	}
}

// Describe implements prometheus.Collector.
func (c *checkCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.status
	out <- c.duration
	out <- c.failures
}

// Collect implements prometheus.Collector. The labels are valid UTF-8, since the store passes its records through JSON.
func (c *checkCollector) Collect(out chan<- prometheus.Metric) {
	for _, check := range c.store.CheckStats() {
		labels := []string{check.ID, check.Service, check.Type}
		out <- prometheus.MustNewConstMetric(c.status, prometheus.GaugeValue, statusValues[check.Status], labels...)

		if probes := check.Probes; probes.Count > 0 {
			out <- prometheus.MustNewConstMetric(c.duration, prometheus.GaugeValue, probes.Took.Seconds(), labels...)
			out <- prometheus.MustNewConstMetric(c.failures, prometheus.CounterValue, float64(probes.Failures), labels...)
		}
	}
}
