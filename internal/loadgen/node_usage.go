package loadgen

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

var errRestarted = errors.New("the node was restarted meanwhile")

// Usage says how much CPU time and memory the nodes and the driver used in a part
// of a run. A node whose metrics could not be read has an error instead.
type Usage struct {
	Nodes  []NodeUsage `json:"nodes"`     // in the order of the endpoints
	All    Used        `json:"all_nodes"` // the sums, if every node reports them
	Driver Used        `json:"driver"`    // empty if the system does not report it
}

// NodeUsage is the usage of one node.
type NodeUsage struct {
	Endpoint string `json:"endpoint"`
	Error    string `json:"error,omitempty"`
	Used
}

// Used is the usage of a process. A figure that the process does not report is nil.
type Used struct {
	CPUPercent       *float64 `json:"cpu_percent,omitempty"`        // of one core
	CPUMicros        *float64 `json:"cpu_us_per_request,omitempty"` // for each request of the whole run, whichever node got it
	Resident         *float64 `json:"resident_bytes,omitempty"`     // at the end
	ResidentGrew     *float64 `json:"resident_grew_bytes,omitempty"`
	Heap             *float64 `json:"heap_bytes,omitempty"` // at the end, with garbage
	Goroutines       *float64 `json:"goroutines,omitempty"` // at the end
	RaftEntries      *float64 `json:"raft_entries,omitempty"`
	RaftEntriesPerS  *float64 `json:"raft_entries_per_s,omitempty"`
	cpuSeconds, span float64  // time between the two readings in seconds; 0: unknown
}

// meter measures the usage in a part of a run.
type meter struct {
	ctx     context.Context // does not end with the run, so that a run that is stopped is measured, too
	target  *Target
	nodes   []sample
	driver  time.Duration // CPU time at the start; -1 if the system does not report it
	started time.Time
}

// startMeter begins to measure. It reads the metrics of all nodes at the same time, and
// stop reads them again. Each reading takes at most metricsTimeout.
func startMeter(ctx context.Context, t *Target) *meter {
	m := &meter{ctx: context.WithoutCancel(ctx), target: t}
	m.nodes = m.target.readMetrics(m.ctx)
	m.driver, m.started = driver.OwnCPUTime(), time.Now()
	return m
}

// stop returns the usage since the start. requests is how many requests the cluster
// acknowledged meanwhile.
func (m *meter) stop(requests int64) Usage {
	own, span := driver.OwnCPUTime(), time.Since(m.started)
	after := m.target.readMetrics(m.ctx)
	u := Usage{Nodes: make([]NodeUsage, len(after))}
	for i, e := range m.target.Endpoints {
		u.Nodes[i] = usageBetween(e, m.nodes[i], after[i], requests)
	}
	u.All = sumUsed(u.Nodes, requests)
	if own >= 0 {
		u.Driver.setCPU((own - m.driver).Seconds(), span.Seconds(), requests)
	}
	return u
}

func usageBetween(endpoint string, before, after sample, requests int64) NodeUsage {
	u := NodeUsage{Endpoint: endpoint}
	err := cmp.Or(before.err, after.err)
	if err == nil && before.values[metricStart] != after.values[metricStart] {
		err = errRestarted
	}
	if err != nil {
		u.Error = err.Error()
		return u
	}
	seconds := after.at.Sub(before.at).Seconds()
	if cpu := increaseOf(before, after, metricCPU); cpu != nil {
		u.setCPU(*cpu, seconds, requests)
	}
	u.Resident, u.ResidentGrew = after.value(metricResident), increaseOf(before, after, metricResident)
	u.Heap, u.Goroutines = after.value(metricHeap), after.value(metricGoroutines)
	u.RaftEntries = increaseOf(before, after, metricApplied)
	if u.RaftEntries != nil {
		u.RaftEntriesPerS = new(*u.RaftEntries / seconds)
	}
	return u
}

func (s sample) value(name string) *float64 {
	if v, ok := s.values[name]; ok {
		return &v
	}
	return nil
}

func increaseOf(before, after sample, name string) *float64 {
	from, to := before.value(name), after.value(name)
	if from == nil || to == nil {
		return nil
	}
	return new(*to - *from)
}

func (u *Used) setCPU(cpu, span float64, requests int64) {
	u.cpuSeconds, u.span = cpu, span
	u.CPUPercent = new(100 * cpu / span)
	if requests > 0 {
		u.CPUMicros = new(1e6 * cpu / float64(requests))
	}
}

// sumUsed adds up the figures that every node reports.
func sumUsed(nodes []NodeUsage, requests int64) (all Used) {
	var cpu, span, resident, grew float64
	for _, n := range nodes {
		if n.CPUPercent == nil || n.Resident == nil || n.ResidentGrew == nil {
			return Used{}
		}
		cpu, span = cpu+n.cpuSeconds, max(span, n.span)
		resident, grew = resident+*n.Resident, grew+*n.ResidentGrew
	}
	all.setCPU(cpu, span, requests)
	all.Resident, all.ResidentGrew = &resident, &grew
	return all
}

// Names of the metrics that the driver reads.
const (
	metricStart      = "process_start_time_seconds"
	metricCPU        = "process_cpu_seconds_total"
	metricResident   = "process_resident_memory_bytes"
	metricHeap       = "go_memstats_heap_alloc_bytes"
	metricGoroutines = "go_goroutines"
	metricApplied    = "rollcall_store_applied_index"
	metricHeapInUse  = "go_memstats_heap_inuse_bytes"
	metricFiles      = "process_open_fds"
	metricLog        = "rollcall_store_log_bytes"
	metricImage      = "rollcall_store_image_bytes"
	metricLeases     = "rollcall_leases"
	metricLiveHeap   = "go_gc_heap_live_bytes"
	metricLastGC     = "go_memstats_last_gc_time_seconds"
	metricStacks     = "go_memstats_stack_inuse_bytes"
	metricMaxFiles   = "process_max_fds"
)

var metricNames = []string{
	metricStart, metricCPU, metricResident, metricHeap, metricGoroutines, metricApplied,
	metricHeapInUse, metricFiles, metricLog, metricImage, metricLeases,
	metricLiveHeap, metricLastGC, metricStacks, metricMaxFiles,
}

// metricsTimeout is the time limit for reading one node's metrics.
const metricsTimeout = 5 * time.Second

var errNoMetric = errors.New("the metrics lack")

// sample holds the metrics of one node at one time.
type sample struct {
	at     time.Time
	values map[string]float64 // by the names in metricNames; metrics that the node lacks are missing
	err    error              // the metrics could not be read
}

// readMetrics reads the metrics of all nodes at the same time.
func (t *Target) readMetrics(ctx context.Context) []sample {
	out := make([]sample, len(t.Endpoints))
	inParallel(t.Endpoints, func(i int, endpoint string) {
		brief := *t
		brief.Timeout = min(t.Timeout, metricsTimeout)
		c := newConn(ctx, &brief, i)
		defer c.close()
		text, err := c.call("GET", []byte(wire.PathMetrics), "", nil)
		out[i].at = time.Now()
		if err == nil {
			out[i].values, err = parseMetrics(text)
		}
		if err != nil {
			out[i].err = fmt.Errorf("read metrics of %s: %w", endpoint, err)
		}
	})
	return out
}

// parseMetrics reads the metrics in metricNames from the text format of Prometheus.
// None of them has labels.
func parseMetrics(text []byte) (map[string]float64, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("parse the text format of Prometheus: %w", err)
	}
	values := make(map[string]float64)
	for _, name := range metricNames {
		if m := families[name].GetMetric(); len(m) == 1 {
			values[name] = m[0].GetCounter().GetValue() + m[0].GetGauge().GetValue() + m[0].GetUntyped().GetValue()
		}
	}
	return values, nil
}
