package alert

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// stopServer stops the only server of web. After the grace period, the cluster has an incident with a severity.
func (w *world) stopServer(severity string) {
	w.Receiver.Uniform = false
	w.put(wire.Lease{ID: "web-1", Service: "web", Port: 80})
	w.start()
	w.end(leave, "web-1")
	w.expect(30 * time.Second)

	in := died("web", 0, "web-1")
	in.ID, in.Cause, in.Severity, in.Advice = 17, wire.IncidentMissing, severity, "retire it"
	in.Failures[0].Cause = wire.IncidentMissing
	w.locked(func() { w.incidents = []wire.Incident{in} })
}

func TestWatchReportsAServiceThatTheClusterMisses(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.stopServer(wire.SeverityCritical)
		w.expect(time.Minute, "rollcall critical: web is down")

		w.kill()
		w.start()
		w.register("web-worker")
		w.expect(time.Hour)

		w.put(wire.Lease{ID: "web-2", Service: "web", Port: 80}) // the list of the cluster lags behind
		w.expect(time.Hour, "web is up again")
	})
}

func TestWatchOnlyWarnsOfAServerThatLeftWithItsAgent(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.stopServer(wire.SeverityWarning)
		w.expect(time.Hour, "rollcall warning: web is down")
	})
}

func TestWatchOfAnotherServiceAdoptsNoStop(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.Filter.Service = "db"
		w.stopServer(wire.SeverityCritical)
		w.expect(time.Hour)
	})
}
