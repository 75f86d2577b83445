package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
)

var spaceShortage = describe("space_shortage",
	"On the leader, how short the disks, the memory or mail-bytes are: 1 for a warning, 2 if mail is refused, and 3 if grants are, too. Otherwise 0.", "resource")

// degreeByRefusal has the values of spaceShortage.
var degreeByRefusal = map[string]int{"": 1, wire.RefusesMail: 2, wire.RefusesGrants: 3}

// Shortages returns what the cluster lacks, and is a collector of that.
type Shortages func() []wire.Shortage

// Describe implements prometheus.Collector.
func (Shortages) Describe(ch chan<- *prometheus.Desc) { send(ch, spaceShortage) }

// Collect implements prometheus.Collector.
func (read Shortages) Collect(ch chan<- prometheus.Metric) {
	worst := map[string]int{wire.ResourceDisk: 0, wire.ResourceMemory: 0, wire.ResourceMailBytes: 0}
	for _, s := range read() {
		worst[s.Resource] = max(worst[s.Resource], degreeByRefusal[s.Refuses])
	}

	for resource, degree := range worst {
		ch <- gauge(spaceShortage, degree, resource)
	}
}

var (
	historyReach    = describe("history_reach_seconds", "Age of the oldest kept record of each kind of history; 0 if there is none. Only the leader reports it.", "kind")
	historyByBudget = describe("history_limited_by_budget", "1 if a voter's disk or memory, and no setting, limits that kind of history, else 0. Only the leader reports it.", "kind")
)

// History returns how far back the history goes, and is a collector of that.
type History func() []wire.Reach

// Describe implements prometheus.Collector.
func (History) Describe(ch chan<- *prometheus.Desc) { send(ch, historyReach, historyByBudget) }

// Collect implements prometheus.Collector.
func (read History) Collect(ch chan<- prometheus.Metric) {
	for _, r := range read() {
		limited := 0
		if r.ByBudget {
			limited = 1
		}
		ch <- gauge(historyReach, float64(r.AgeMS)/1000, r.Kind)
		ch <- gauge(historyByBudget, limited, r.Kind)
	}
}
