package backup

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Names of the metrics that rollcall doctor reads.
const (
	MetricLastSuccess = "rollcall_backup_last_success_timestamp_seconds"
	MetricInterval    = "rollcall_backup_interval_seconds"
	MetricFailing     = "rollcall_backup_failing"
)

const onlyWithDir = " Only with backup-dir."

var (
	lastSuccessDesc = prometheus.NewDesc(MetricLastSuccess, "When this node made its newest verified backup, in Unix time; 0 if it has none."+onlyWithDir, nil, nil)
	intervalDesc    = prometheus.NewDesc(MetricInterval, "The setting backup-interval."+onlyWithDir, nil, nil)
	failingDesc     = prometheus.NewDesc(MetricFailing, "1 while the last attempt at a scheduled backup has failed or hangs, else 0."+onlyWithDir, nil, nil)
	bytesDesc       = prometheus.NewDesc("rollcall_backup_bytes", "Size of this node's newest verified backup."+onlyWithDir, nil, nil)
	totalDesc       = prometheus.NewDesc("rollcall_backups_total", "Attempts at a scheduled backup, by result: ok or failed."+onlyWithDir, []string{"result"}, nil)
)

// status holds the values of the metrics. Its lock is never held during I/O.
type status struct {
	mu         sync.Mutex
	made       time.Time // of the newest backup; zero if there is none
	bytes      int64     // of the newest backup
	failing    bool
	ok, failed int
}

func (s *status) update(change func(*status)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

// Describe implements prometheus.Collector.
func (s *Scheduler) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{lastSuccessDesc, intervalDesc, failingDesc, bytesDesc, totalDesc} {
		out <- d
	}
}

// Collect implements prometheus.Collector. Without a directory there are no series, so that
// alerts apply only to nodes that should make backups.
func (s *Scheduler) Collect(out chan<- prometheus.Metric) {
	if s.cfg.Dir == "" {
		return
	}
	s.status.mu.Lock()
	defer s.status.mu.Unlock()
	var made, failing float64
	if !s.status.made.IsZero() {
		made = float64(s.status.made.UnixMilli()) / 1000
	}
	if s.status.failing {
		failing = 1
	}
	out <- prometheus.MustNewConstMetric(lastSuccessDesc, prometheus.GaugeValue, made)
	out <- prometheus.MustNewConstMetric(intervalDesc, prometheus.GaugeValue, s.cfg.Interval.Seconds())
	out <- prometheus.MustNewConstMetric(failingDesc, prometheus.GaugeValue, failing)
	out <- prometheus.MustNewConstMetric(bytesDesc, prometheus.GaugeValue, float64(s.status.bytes))
	out <- prometheus.MustNewConstMetric(totalDesc, prometheus.CounterValue, float64(s.status.ok), "ok")
	out <- prometheus.MustNewConstMetric(totalDesc, prometheus.CounterValue, float64(s.status.failed), "failed")
}
