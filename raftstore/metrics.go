package raftstore

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the metrics of one store. Those of hashicorp/raft go to the global sink
// of hashicorp/go-metrics, which the program sets.
type metrics struct {
	registerer prometheus.Registerer
	collectors []prometheus.Collector

	calls       *prometheus.HistogramVec
	snapshots   *prometheus.CounterVec
	compactions *prometheus.CounterVec
	duration    prometheus.Histogram
	free        prometheus.Gauge
	logSize     prometheus.Gauge
}

func newMetrics(s *Store) *metrics {
	m := &metrics{
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "rollcall_store_disk_seconds",
			Help:    "How long calls to the disk took, by what they did.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 18), // to 13 s
		}, []string{"operation"}),
		snapshots: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_store_snapshots_total",
			Help: "Snapshots taken on this node, by result (ok or failed).",
		}, []string{"result"}),
		compactions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_store_compactions_total",
			Help: "Compactions, which return free pages to the file system, by file and result (ok or failed).",
		}, []string{"file", "result"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "rollcall_store_snapshot_seconds",
			Help:    "How long snapshots took, the cutting of the log included.",
			Buckets: prometheus.ExponentialBuckets(0.01, 2, 14), // to 82 s
		}),
		free: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "rollcall_store_disk_free_bytes",
			Help: "Free space of the file system of the data directory.",
		}),
		logSize: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "rollcall_store_log_bytes",
			Help: "Size of raft.db, including its free pages.",
		}),
	}
	m.collectors = append([]prometheus.Collector{m.calls, m.snapshots, m.compactions, m.duration, m.free, m.logSize}, gauges(s)...)
	return m
}

// gauges returns the metrics that are computed when they are collected.
func gauges(s *Store) []prometheus.Collector {
	table := []struct {
		name, help string
		read       func() float64
	}{
		{"applied_index", "Index of the last Raft entry applied on this node.", func() float64 {
			return float64(s.machine.applied.Load())
		}},
		{"flushed_index", "Index up to which changes are in state.db, renewals apart.", func() float64 {
			return float64(s.stateDB.Index())
		}},
		{"flush_queue_bytes", "Changes that wait to be written to state.db.", func() float64 {
			return float64(s.stateDB.QueuedBytes())
		}},
		{"image_bytes", "Size of state.db as of the last write.", func() float64 {
			return float64(s.stateDB.Usage().Size)
		}},
		{"state_bytes", "Size of state.db without its free pages, and with the changes that wait for it.", func() float64 {
			space, _ := s.StateSpace()
			return float64(space.Used)
		}},
		{"state_capacity_bytes", "Size of the state from which this node's disk makes the cluster refuse mail, if it votes; +Inf if the free space is unknown.", func() float64 {
			if space, ok := s.StateSpace(); ok {
				return float64(space.Capacity)
			}
			return math.Inf(1)
		}},
		{"image_records", "Records in state.db as of the last write: leases, end records, events, messages and all others.", func() float64 {
			return float64(s.stateDB.Records())
		}},
		{"log_entries", "Entries in the Raft log.", func() float64 {
			return float64(s.log.EntryCount())
		}},
		{"log_appended_bytes", "Bytes appended to the Raft log since the start, and those beyond the last snapshot then.", func() float64 {
			return float64(s.log.Appended())
		}},
		{"disk_full", "1 while the disk of the data directory lacks space for the log and a margin, else 0.", func() float64 {
			if s.FreeSpaceLow() {
				return 1
			}
			return 0
		}},
		{"disk_slow", "1 while Raft's writes to the disk take more than 200 ms on average, else 0.", func() float64 {
			if s.DiskSlowFor() > 0 {
				return 1
			}
			return 0
		}},
		{"disk_wait_seconds", "How long Raft has been waiting for the disk now.", func() float64 {
			return s.disk.LongestWait().Seconds()
		}},
	}
	list := make([]prometheus.Collector, len(table))
	for i, g := range table {
		list[i] = prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "rollcall_store_" + g.name, Help: g.help}, g.read)
	}
	return list
}

func (m *metrics) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	m.registerer = r
	for _, c := range m.collectors {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// unregister removes the metrics, so that the next store of this process can register
// its own.
func (m *metrics) unregister() {
	if m.registerer == nil {
		return
	}
	for _, c := range m.collectors {
		m.registerer.Unregister(c)
	}
}

func (m *metrics) observeDiskCall(op string, took time.Duration) {
	m.calls.WithLabelValues(op).Observe(took.Seconds())
}

func (m *metrics) observeSnapshot(took time.Duration, err error) {
	m.snapshots.WithLabelValues(resultLabel(err)).Inc()
	m.duration.Observe(took.Seconds())
}

func (m *metrics) observeCompaction(file string, err error) {
	m.compactions.WithLabelValues(file, resultLabel(err)).Inc()
}

func resultLabel(err error) string {
	if err != nil {
		return "failed"
	}
	return "ok"
}
