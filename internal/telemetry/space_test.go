package telemetry

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
)

func TestEveryResourceReportsItsWorstShortage(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(Shortages(func() []wire.Shortage {
		return []wire.Shortage{
			{Node: "n1", Resource: wire.ResourceDisk, Refuses: wire.RefusesGrants},
			{Node: "n2", Resource: wire.ResourceDisk, Refuses: wire.RefusesMail},
			{Node: "n2", Resource: wire.ResourceMemory},
		}
	}))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	got := map[string]float64{}
	for _, m := range families[0].GetMetric() {
		got[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
	}
	if want := (map[string]float64{"disk": 3, "memory": 1, "mail-bytes": 0}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
