package telemetry

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/protocol/thing"
)

var (
	trouble         = describe("trouble", "Things with an open incident, in the words of rollcall status.", "namespace", "kind", "name", "state", "severity", "silenced")
	troubleUnlisted = describe("trouble_unlisted", "Things with an open incident that have no series, because --service-metrics is reached or they may be rooms.")
)

// publicKinds are the kinds whose names other metrics show too. The names of the others are ids, owners or hosts.
var publicKinds = []string{thing.Namespace, thing.Node, thing.Space, thing.Bootstrap, thing.Service, thing.Lock}

// Trouble is a collector that counts the things with an open incident, the gravest first.
type Trouble struct {
	Status  Status
	Limit   int  // of the series; if it is not positive, nothing is collected
	NameAll bool // or else only publicKinds have names, and the other things share series
}

// Describe implements prometheus.Collector.
func (Trouble) Describe(ch chan<- *prometheus.Desc) { send(ch, trouble, troubleUnlisted) }

// Collect implements prometheus.Collector.
func (t Trouble) Collect(ch chan<- prometheus.Metric) {
	if t.Limit <= 0 {
		return
	}

	type labels struct {
		ns, kind, name  string
		state, severity string
		silenced        bool
	}
	counts := map[labels]int{}

	things, unlisted := t.Status().Troubled()
	for _, one := range things {
		l := labels{ns: one.NS, kind: one.Kind, state: one.State, severity: one.Severity, silenced: one.Silenced}
		if t.NameAll || slices.Contains(publicKinds, one.Kind) {
			l.name = one.Name
		}

		if counts[l] == 0 && len(counts) == t.Limit {
			unlisted++
		} else {
			counts[l]++
		}
	}

	for l, n := range counts {
		ch <- gauge(trouble, n, l.ns, l.kind, l.name, l.state, l.severity, strconv.FormatBool(l.silenced))
	}
	ch <- gauge(troubleUnlisted, unlisted)
}
