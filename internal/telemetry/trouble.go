package telemetry

import (
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lock"
)

var (
	trouble         = describe("trouble", "Things with an open incident, in the words of rollcall status.", "namespace", "kind", "name", "state", "severity", "silenced")
	troubleUnlisted = describe("trouble_unlisted", "Things with an open incident that have no series, because --service-metrics is reached or they may be rooms.")
)

// publicKinds are the kinds whose names other metrics show too. The names of the others are ids, owners or hosts.
var publicKinds = []string{thing.Namespace, thing.Node, thing.Space, thing.Bootstrap, thing.Service, thing.Lock}

// Trouble is a collector that counts the things with an open incident, the gravest first.
type Trouble struct {
	View      View
	Incidents Incidents
	Limit     int  // of the series; if it is not positive, nothing is collected
	NameAll   bool // or else only publicKinds have names, and the other things share series
}

// Describe implements prometheus.Collector.
func (Trouble) Describe(ch chan<- *prometheus.Desc) { send(ch, trouble, troubleUnlisted) }

// Collect implements prometheus.Collector.
func (t Trouble) Collect(ch chan<- prometheus.Metric) {
	if t.Limit <= 0 {
		return
	}

	type labels struct {
		thingName
		state, severity string
		silenced        bool
	}
	counts, unlisted := map[labels]int{}, 0

	for _, one := range troubledThings(t.Incidents().Open) {
		isNamed := t.NameAll || slices.Contains(publicKinds, one.kind)
		if isNamed && len(counts) == t.Limit || one.kind == thing.Service && !mayName(one.in) {
			unlisted++
			continue
		}

		l := labels{thingName: one.thingName, silenced: one.in.Silenced}
		if l.state, l.severity = t.judge(one); !isNamed {
			l.name = ""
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

type thingName struct{ ns, kind, name string }

// troubledThing is a thing with its gravest incident. The incident of a service may be about one of its instances.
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
		if ref := in.Thing(); !in.IsCalledOff() {
			add(in, ref.Kind, ref.Name)
		}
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
	case one.kind == thing.Lock && (state == thing.Recovering || state == thing.Flapping): // its incident counts the waiters as healthy
		var usage lock.Usage
		t.View(func(r *registry.Replica, _ time.Duration) {
			usage = r.Locks().Usage(core.Identity{NS: one.ns, ID: one.in.Subject.Name}, 0)
		})
		if usage.Holders == 0 && usage.Blocked > 0 {
			state = thing.Blocked
		}
	case one.kind == thing.Job: // its runs know more than the end of its lease
		if own := job.Load(ledger.View(t.View), one.ns, one.name).Wire(false).State; own == thing.Failed || own == thing.Hung || own == thing.Late {
			state = own
		}
	}
	return state, severity
}
