package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/internal/lib/failing"
)

var taskFailing = describe("task_failing_seconds", "How long a background task of this node has kept failing; absent while it works. rollcall doctor names the cause and the fix.", "task")

// FailingTasks is a collector of the background tasks that keep failing.
type FailingTasks func() []failing.Failure

// Describe implements prometheus.Collector.
func (FailingTasks) Describe(ch chan<- *prometheus.Desc) { send(ch, taskFailing) }

// Collect implements prometheus.Collector. A task with several subjects shows the longest failure.
func (list FailingTasks) Collect(ch chan<- prometheus.Metric) {
	longest := make(map[string]time.Duration)
	for _, f := range list() {
		longest[f.Name] = max(longest[f.Name], time.Since(f.First))
	}
	for name, d := range longest {
		ch <- gauge(taskFailing, d.Seconds(), name)
	}
}
