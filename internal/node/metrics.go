package node

import (
	"fmt"
	"regexp"
	"time"

	gometrics "github.com/hashicorp/go-metrics"
	sink "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// metrics are the metrics of package node itself.
type metrics struct {
	lateness prometheus.Histogram
	expired  prometheus.Counter
	holds    prometheus.Counter

	progress   *telemetry.Progress
	starvation *telemetry.Starvation
	locks      *telemetry.Locks
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{
		progress:   telemetry.NewProgress(),
		starvation: new(telemetry.Starvation),
		lateness: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "rollcall_burial_lateness_seconds",
			Help:    "How long after its TTL a lease expired, as measured by the leader that expired it.",
			Buckets: []float64{.025, .05, .075, .1, .15, .2, .25, .5, 1, 2.5, 5, 10},
		}),
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_leases_expired_total",
			Help: "Leases whose expiry this node applied.",
		}),
	}
	m.holds = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "rollcall_holds_total",
		Help: "Holds that began, as this node applied them: too many leases of a scope fell silent at once.",
	})
	reg.MustRegister(m.lateness, m.expired, m.holds)
	return m
}

// registerGauges adds the gauges, which are read when they are collected.
func (n *Node) registerGauges() error {
	table := []struct {
		name, help string
		read       func() float64
	}{
		{"leases", "Live leases in this node's replica.", func() float64 { return float64(n.countLeases()) }},
		{"leases_held", "Leases past their TTL that are held instead of expired, in this node's replica.", func() float64 { return float64(n.countHeld()) }},
		{"revision", "Revision of this node's replica.", func() float64 { return float64(n.currentRevision()) }},
		{"serving", "1 while this node serves as leader and runs the expiry loop, else 0.", func() float64 { return boolValue(n.terms.Serving() != 0) }},
		{"expiry_suspended", "1 while this node serves as leader but expires no lease because of a stall or overload, else 0.", func() float64 {
			suspended, _ := n.expiryStatus()
			return boolValue(suspended)
		}},
		{"expiry_delay_seconds", "How long this leader delays expiry because commits are slow; 0 while requests commit within 400 ms.", func() float64 {
			_, delay := n.expiryStatus()
			return delay.Seconds()
		}},
		{"cpu_starved_ratio", "Share of the last 30 s in which this node waited for CPU time or was paused, in stretches of 100 ms or more.", n.metrics.starvation.Ratio},
		{"ready", "1 while /readyz returns 200, else 0.", func() float64 { return boolValue(n.Status().Ready == nil) }},
		{"staleness_seconds", "Age of this node's view (Rollcall-Staleness-Ms); -1 where it is not known.", n.stalenessSeconds},
		{"collector_waiting_beats", "Heartbeats that wait to be proposed or forwarded.", func() float64 {
			s := n.collector.Stats()
			return float64(s.Singles + s.GroupBeats)
		}},
		{"collector_waiting_commands", "Other commands that wait to be proposed or forwarded.", func() float64 {
			return float64(n.collector.Stats().Commands)
		}},
		{"collector_batches_in_flight", "Batches that are proposed or forwarded and await a response.", func() float64 {
			return float64(n.collector.Stats().InFlight)
		}},
		{"gossip_raft_disagree", "Voters that gossip reports as dead or left, as this node sees it.", n.countUnseenVoters},
	}
	for _, row := range table {
		gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "rollcall", Name: row.name, Help: row.help}, row.read)
		if err := n.cfg.Registry.Register(gauge); err != nil {
			return err
		}
	}
	expiry := telemetry.Expiry{View: n.View}
	if own := n.credentials.Own; own != nil {
		expiry.Certificate = func() time.Time { return secret.ChainExpiry(own) }
	}
	for _, c := range []prometheus.Collector{
		telemetry.Cluster(n.clusterState), telemetry.Mail(n.View), n.metrics.locks, expiry, telemetry.FailingTasks(n.failing.List), telemetry.Incidents(n.readIncidents),
		telemetry.Shortages(n.leaderShortages), telemetry.History(n.historyReach),
		telemetry.NewServices(n.things.Snapshot, n.cfg.ServiceMetrics),
		telemetry.Trouble{Status: n.things.Snapshot, Limit: n.cfg.ServiceMetrics, NameAll: n.cfg.MetricsNameAll},
	} {
		if err := n.cfg.Registry.Register(c); err != nil {
			return err
		}
	}
	return nil
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (n *Node) expiryStatus() (suspended bool, delay time.Duration) {
	n.store.View(func(r *registry.Replica, mono time.Duration) { suspended, delay = r.Expiry().Status(mono) })
	return suspended, delay
}

func (n *Node) countLeases() int {
	return readReplica(n, func(r *registry.Replica) int { return r.Leases().Len() })
}

func (n *Node) countHeld() int {
	return readReplica(n, func(r *registry.Replica) int { return r.Leases().CountHeld() })
}

func (n *Node) stalenessSeconds() float64 {
	s := n.Status()
	if !s.StalenessKnown {
		return -1
	}
	return s.Staleness.Seconds()
}

func (m *metrics) countOutcome(o *registry.Outcome) {
	m.holds.Add(float64(o.Holds))
	for i := range o.Events {
		if e := &o.Events[i]; e.Type == history.EventExpired && e.EndRecord != nil {
			if e.EndRecord.WithParent && catalog.IsRecordNS(e.NS) { // no client sees it
				continue
			}
			m.expired.Inc()
			if !e.EndRecord.WithParent { // else it repeats the lateness of the parent
				m.lateness.Observe(float64(e.EndRecord.OverdueMS) / 1000)
			}
		}
	}
}

// ConnectTelemetry adds the metrics of hashicorp/raft, hashicorp/memberlist, the Go
// runtime and the process to a registry. Raft and memberlist have one sink for a whole
// process, so a program calls this once.
func ConnectTelemetry(reg *prometheus.Registry) error {
	toPrometheus, err := sink.NewPrometheusSinkFrom(sink.PrometheusOpts{Registerer: reg})
	if err != nil {
		return fmt.Errorf("prepare metrics of raft and memberlist: %w", err)
	}
	config := gometrics.DefaultConfig("rollcall")
	config.EnableHostname = false
	config.EnableRuntimeMetrics = false
	if _, err := gometrics.NewGlobal(config, toPrometheus); err != nil {
		return fmt.Errorf("collect metrics of raft and memberlist: %w", err)
	}
	liveHeap := collectors.WithGoCollectorRuntimeMetrics(collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/gc/heap/live:bytes$`)})
	reg.MustRegister(collectors.NewGoCollector(liveHeap), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return nil
}

// readIncidents is for the parts that read incidents, some of which are made before n.incidents.
func (n *Node) readIncidents() *ledger.Snapshot { return n.incidents.Snapshot() }
