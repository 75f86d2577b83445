// Package scenario has the test of incidents that needs the API. The others are in internal/incident.
package scenario

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/health"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
)

var seeds = flag.Uint64("seeds", 4, "how many seeds TestModel runs")

// TestModel holds the incidents, the messages, the metrics and the overview against the truth.
func TestModel(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { incidenttest.RunModel(t, seed, overview) })
	}
}

// overview returns the rows of the last hour.
func overview(w *incidenttest.World) (services []wire.ServiceHealth) {
	summary := health.Summarize(w.View, w.Source.Snapshot, nil)
	lastHour := summary.Window(w.Wall-time.Hour.Milliseconds(), w.Wall)
	_, rows := summary.Overview(wire.DefaultNS, lastHour, nil, health.Page{Limit: wire.MaxLimit})

	for _, row := range rows {
		services = append(services, row.ServiceHealth)
	}
	return services
}
