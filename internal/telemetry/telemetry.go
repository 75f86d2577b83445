// Package telemetry turns the state of a node into the Prometheus metrics that alerts need:
// the health of the cluster, services, locks, incidents, mail, and what is about to expire. The number of
// series is bounded, and so is the time for which a scrape locks the replica.
package telemetry

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/registry"
)

// View calls f with the replica under its read lock.
type View func(f func(r *registry.Replica, mono time.Duration))

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("rollcall_"+name, help, labels, nil)
}

func send(ch chan<- *prometheus.Desc, descs ...*prometheus.Desc) {
	for _, d := range descs {
		ch <- d
	}
}

func gauge[T int | uint32 | uint64 | float64](d *prometheus.Desc, value T, labels ...string) prometheus.Metric {
	return sample(d, prometheus.GaugeValue, float64(value), labels...)
}

// sample quotes label values that are not UTF-8, which would fail the whole scrape. It also
// quotes those that look quoted, so that two values never become the same.
func sample(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) prometheus.Metric {
	for i, label := range labels {
		if !utf8.ValidString(label) || strings.HasPrefix(label, `"`) {
			labels[i] = strconv.Quote(label)
		}
	}
	return prometheus.MustNewConstMetric(d, kind, value, labels...)
}
