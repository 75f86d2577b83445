package evaluator_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// BenchmarkOwners measures the leader's evaluation while 10,000 of 100,000 owners leave and return.
func BenchmarkOwners(b *testing.B) {
	const size, changing = 100_000, 10_000

	for _, tt := range []struct {
		name, ownerPrefix string
		minimum           int
	}{
		{name: "people", ownerPrefix: "user-of-"},
		{name: "undeclared fleet"},
		{name: "declared fleet", minimum: size - changing/2},
	} {
		b.Run(tt.name, func(b *testing.B) {
			w := incidenttest.NewWorld(b, registry.DefaultRetention())
			w.Unrenewed = true
			register := func(n int) {
				for i := range n {
					id := fmt.Sprint("valve-", i)
					w.Register(id, lease.Spec{Service: "valves", Owner: tt.ownerPrefix + id})
				}
			}

			register(size)
			if tt.minimum > 0 {
				w.Expect(wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectService, Name: "valves"}, Min: tt.minimum})
			}
			w.Snapshot()
			b.ReportAllocs()

			for b.Loop() {
				b.StopTimer()
				for i := range changing {
					w.Act("leave", fmt.Sprint("valve-", i))
				}
				w.Pass(60_000)
				register(changing)
				w.Pass(60_000)
				b.StartTimer()

				w.Snapshot()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*2*changing), "ns/event")
		})
	}
}
