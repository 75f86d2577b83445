package leader

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	elections prometheus.Counter
	stalls    prometheus.Histogram
	suspended prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	m := metrics{
		elections: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_elections_won_total",
			Help: "How often this node became Raft leader.",
		}),
		stalls: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "rollcall_judge_stall_seconds",
			Help:    "Pauses of this process of 400 ms or more, after which a leader delays expiry.",
			Buckets: []float64{.4, .6, 1, 2, 5, 10, 30, 60, 300},
		}),
		suspended: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_expiry_suspended_seconds_total",
			Help: "Time in which this node, as leader, suspended expiry because commits stalled or renewals were refused.",
		}),
	}
	reg.MustRegister(m.elections, m.stalls, m.suspended)
	return m
}
