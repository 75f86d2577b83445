package telemetry

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/status"
)

func serviceIncident(service string) *incident.Incident {
	return &incident.Incident{
		ID: 1, NS: "ns", Subject: wire.Subject{Kind: wire.SubjectService, Name: service}, Service: service, Cause: wire.IncidentDied,
		Failures: make([]incident.Failure, 1),
	}
}

func TestServiceKeepsItsSeriesWhileItsIncidentIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(3)
		n.expire(n.grant("1", "web"))
		n.records = []*incident.Incident{serviceIncident("web")}
		want(t, n.services, "service_down ns", "web 1")
		n.idle(2 * keepDeadService)
		want(t, n.services, "service_down ns", "web 1")
		want(t, n.services, "service_expired_total ns", "web 1")

		n.Mu.Lock()
		n.records = nil
		n.Mu.Unlock()
		n.idle(time.Second)
		want(t, n.services, "service_down ns")
	})
}

func BenchmarkScrapeWithAllIncidents(b *testing.B) {
	n := newTestNode(500)
	for i := range incident.DefaultMaxOpen + ledger.MaxHistory {
		in := serviceIncident(fmt.Sprint("s", i))
		in.ID = uint64(i + 1)
		if i >= incident.DefaultMaxOpen {
			in.NS, in.Outcome = fmt.Sprint("ns", i%10), wire.OutcomeDismissed
		}
		n.records = append(n.records, in)
	}
	for name, s := range map[string]*ledger.Snapshot{"none": {}, "all": n.incidents()} {
		read := Incidents(func() *ledger.Snapshot { return s })
		services, reg := NewServices(status.NewFollower(n.View, read).Snapshot, 500), prometheus.NewRegistry()
		reg.MustRegister(services, read)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := reg.Gather(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
