package status

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// newFleet returns a replica whose logs of events and end records are full: a third of the leases
// died and were replaced, and as many events followed.
func newFleet(b *testing.B, leases, services int) *scene {
	w := newScene(b, registry.Retention{History: history.Limits{EventMax: uint32(leases / 3), EndMax: uint32(leases / 3)}})
	each := func(verb string, from, to int) {
		var batch []registry.Command
		for i := from; i < to; i++ {
			n := i * 7919 % (2 * leases) // so that neighbours differ
			batch = append(batch, w.command(verb, fmt.Sprintf("service-%d/pod-production-eu-central-1-primary-deployment-blue-%08d", i%leases*7919%services, n)))
			if len(batch) == 100 || i == to-1 {
				w.commit(100, batch...)
				batch = nil
			}
		}
	}
	each("up", 0, leases)
	each("expire", 0, leases/3)
	each("up", leases, leases+leases/3)
	each("drain", leases/3, leases/3+leases/10)
	return w
}

// BenchmarkFleet measures the work of a follower that starts, and then that of one request.
func BenchmarkFleet(b *testing.B) {
	leases := 300_000
	if testing.Short() {
		leases = 3000
	}
	for _, services := range []int{300, leases / 3} {
		fleet := sync.OnceValues(func() (*scene, *Snapshot) { // only for the cases that run
			w := newFleet(b, leases, services)
			w.wait(minute)
			return w, w.fresh()
		})
		b.Run(fmt.Sprintf("services=%d/start", services), func(b *testing.B) {
			w, s := fleet()
			var views []time.Duration
			b.ReportAllocs()
			for b.Loop() {
				NewFollower(func(f func(*registry.Replica, time.Duration)) {
					began := time.Now()
					w.View(f)
					views = append(views, time.Since(began))
				}, w.incidents.Snapshot).Snapshot()
			}
			slices.Sort(views)
			b.ReportMetric(float64(views[len(views)*99/100].Microseconds()), "p99-µs/view")
			b.ReportMetric(float64(s.Pause().Milliseconds()), "pause-ms")
		})
		b.Run(fmt.Sprintf("services=%d/page", services), func(b *testing.B) {
			w, s := fleet()
			for b.Loop() {
				o, _ := s.Overview("default", s.Window(w.Wall-hour, w.Wall), nil, Page{Limit: wire.DefaultLimit})
				if live(o.Counts) != leases || o.Deaths != leases/3 {
					b.Fatalf("%+v", o)
				}
			}
		})
	}
}
