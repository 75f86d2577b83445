package service

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// Metrics are the metrics of the process, as opposed to those of its node.
type Metrics struct {
	// ReloadSuccess is 1 unless the last reload of the configuration failed.
	ReloadSuccess prometheus.Gauge

	node prometheus.Gatherer // served while the node runs
	idle prometheus.Gatherer // served otherwise, when the node's gauges would read parts that are not open
}

// NewMetrics adds the metrics of the process to the registry that its node is going to use.
func NewMetrics(state *State, node *prometheus.Registry) *Metrics {
	reloadSuccess := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "rollcall_config_reload_success", Help: "0 if the last SIGHUP found a mistake in the configuration, else 1.",
	})
	reloadSuccess.Set(1)
	removed := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rollcall_removed", Help: "1 while this node was removed or fenced and waits for an operator, else 0.",
	}, func() float64 {
		if state.Excluded() {
			return 1
		}
		return 0
	})
	node.MustRegister(reloadSuccess, removed)

	idle := prometheus.NewRegistry()
	unready := prometheus.NewGauge(prometheus.GaugeOpts{Name: "rollcall_ready", Help: "1 while /readyz returns 200, else 0."})
	idle.MustRegister(reloadSuccess, removed, unready, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &Metrics{ReloadSuccess: reloadSuccess, node: node, idle: idle}
}
