package telemetry

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

var incidentsOpen = describe("incidents_open", "Open incidents of all namespaces, by the kind of their subject. One of the kind namespace says that a limit of open incidents is reached.", "kind", "silenced")

// Incidents returns the current incidents, and is a collector that counts the open ones. It must not
// be called under the replica's lock.
type Incidents func() *ledger.Snapshot

// Describe implements prometheus.Collector.
func (Incidents) Describe(ch chan<- *prometheus.Desc) { send(ch, incidentsOpen) }

// Collect implements prometheus.Collector.
func (read Incidents) Collect(ch chan<- prometheus.Metric) {
	var loud, silenced [len(incident.Kinds)]int
	for _, in := range read().Open {
		switch i := slices.Index(incident.Kinds[:], in.Subject.Kind); {
		case i < 0: // from a newer leader
		case in.Silenced:
			silenced[i]++
		default:
			loud[i]++
		}
	}
	for i, kind := range incident.Kinds {
		ch <- gauge(incidentsOpen, loud[i], kind, strconv.FormatBool(false))
		ch <- gauge(incidentsOpen, silenced[i], kind, strconv.FormatBool(true))
	}
}
