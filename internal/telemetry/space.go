package telemetry

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
)

var spaceShortage = describe("space_shortage",
	"1 for each disk, memory limit or setting that is short, as the leader sees it. The label refuses is nothing, mail or grants; node is empty for mail-bytes.",
	"node", "resource", "refuses", "taken_by")

// Shortages returns what the cluster lacks, and is a collector of that.
type Shortages func() []wire.Shortage

// Describe implements prometheus.Collector.
func (Shortages) Describe(ch chan<- *prometheus.Desc) { send(ch, spaceShortage) }

// Collect implements prometheus.Collector.
func (read Shortages) Collect(ch chan<- prometheus.Metric) {
	seen := map[[4]string]bool{} // two incarnations of a node can report, and a repeated series fails the scrape
	for _, s := range read() {
		labels := [4]string{s.Node, s.Resource, cmp.Or(s.Refuses, "nothing"), s.TakenBy}
		if !seen[labels] {
			seen[labels] = true
			ch <- gauge(spaceShortage, 1, labels[:]...)
		}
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
