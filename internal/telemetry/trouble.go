package telemetry

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/thing"
	"github.com/rollcall/rollcall/registry"
)

var (
	trouble         = describe("trouble", "1 for each thing with an open incident, in the words of rollcall status.", "namespace", "kind", "name", "state", "severity", "silenced")
	troubleUnlisted = describe("trouble_unlisted", "Things with an open incident that have no series, because --service-metrics is reached or they may be rooms.")
)

// Trouble is a collector with a series for each thing that has an open incident, the gravest first.
type Trouble struct {
	View      View
	Incidents Incidents
	Limit     int // of the series; if it is not positive, nothing is collected
}

// Describe implements prometheus.Collector.
func (Trouble) Describe(ch chan<- *prometheus.Desc) { send(ch, trouble, troubleUnlisted) }

// Collect implements prometheus.Collector.
func (t Trouble) Collect(ch chan<- prometheus.Metric) {
	if t.Limit <= 0 {
		return
	}

	listed, all := 0, troubledThings(t.Incidents().Open)
	for _, one := range all {
		if listed < t.Limit && (one.kind != thing.Service || mayName(one.in)) {
			state, severity := t.judge(one)
			ch <- gauge(trouble, 1, one.ns, one.kind, one.name, state, severity, strconv.FormatBool(one.in.Silenced))
			listed++
		}
	}
	ch <- gauge(troubleUnlisted, len(all)-listed)
}

type thingName struct{ ns, kind, name string }

// troubledThing is a thing with its gravest incident. That of a service may be about one of its instances.
type troubledThing struct {
	thingName
	in *incident.Incident
}

// troubledThings returns the subjects of some incidents in their order, and then the services of the instances among them.
func troubledThings(open []*incident.Incident) (things []troubledThing) {
	seen := make(map[thingName]bool, len(open))
	add := func(in *incident.Incident, kind, name string) {
		if k := (thingName{in.NS, kind, name}); !seen[k] {
			things, seen[k] = append(things, troubledThing{k, in}), true
		}
	}

	for _, in := range open {
		ref := in.Thing()
		add(in, ref.Kind, ref.Name)
	}
	for _, in := range open {
		if in.StandsInForService() {
			add(in, thing.Service, in.Service)
		}
	}
	return things
}

// judge returns the state and the severity of a thing, as GET /v1/things has them.
func (t Trouble) judge(one troubledThing) (state, severity string) {
	ref := one.in.Thing()
	state, severity = ref.State, one.in.Severity()

	switch {
	case one.kind != ref.Kind: // the service of an instance
		var c serviceCounts
		if t.View(func(r *registry.Replica, _ time.Duration) { c = countsOf(r, one.ns, one.in.Service) }); c.alive > c.aliveJobs {
			return thing.Degraded, wire.SeverityWarning
		}
		return thing.Down, severity
	case one.kind == thing.Job: // its runs know more than the end of its lease
		if own := job.Load(ledger.View(t.View), one.ns, one.name).Wire(false).State; own == thing.Failed || own == thing.Hung || own == thing.Late {
			state = own
		}
	}
	return state, severity
}
