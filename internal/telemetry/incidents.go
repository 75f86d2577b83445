package telemetry

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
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

// mayName reports whether the service of an incident may appear in a label. One whose only failures
// are children may be a room.
func mayName(in *incident.Incident) bool {
	return in.Service != "" && (in.Declared || slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return !f.Child }))
}

// lostInstance reports whether an incident shows that its service has had instances that are no jobs.
func lostInstance(in *incident.Incident) bool {
	switch in.Thing().Kind {
	case thing.Service:
		return !in.Declared || in.Memo.Registered
	case thing.Instance, thing.Machine:
		return true
	}
	return false
}

// heeds reports whether an incident with the row's service says something about that service. Those of jobs and
// devices do so only if it has no other instances.
func (row *serviceRow) heeds(in *incident.Incident) bool {
	kind := in.Thing().Kind
	return row.servedAt == 0 || kind != thing.Device && (kind != thing.Job || row.pinged)
}

// markIncidents sets what the incidents say about the services of some rows.
func markIncidents(rows []serviceRow, s *ledger.Snapshot) {
	index := make(map[serviceName]*serviceRow, len(rows))
	for i := range rows {
		index[rows[i].serviceName] = &rows[i]
	}
	for _, in := range s.Ended {
		if in.Outcome != wire.OutcomeDismissed {
			continue
		}
		if row := index[serviceName{in.NS, in.Service}]; row != nil && row.all == 0 && int64(in.EndedAt) >= row.seen && row.heeds(in) {
			row.dismissed = true
		}
	}
	for _, in := range s.Open {
		row := index[serviceName{in.NS, in.Service}]
		if row == nil || !row.heeds(in) || row.judged {
			continue
		}

		row.dismissed = false
		if in.Thing().Kind == thing.Service && row.servedAt != 0 { // it knows that a worker replaces no server
			row.down, row.judged = in.IsDown() && !in.Silenced, true
		} else {
			row.down = row.down || row.alive == 0 && in.IsDown() && !in.Silenced
		}
	}
}
