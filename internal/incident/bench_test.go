package incident_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry/lease"
)

// BenchmarkThousandServices evaluates 1,000 services of 100 instances: they register, some or all of them expire,
// and they return. It reports the engine's live heap before the return.
func BenchmarkThousandServices(b *testing.B) {
	for _, deaths := range []int{0, 1, 100} {
		b.Run(fmt.Sprint("deaths=", deaths), func(b *testing.B) {
			e := newEstate(1000, 100)
			var heap uint64
			b.ReportAllocs()

			for b.Loop() {
				e.start()
				e.register(100)
				e.pass(60_000)
				e.expire(deaths)
				e.pass(60_000)

				b.StopTimer()
				heap = liveHeap()
				b.StartTimer()

				e.register(deaths)
				e.pass(60_000)
			}

			e.engine = nil
			b.ReportMetric(float64(heap-liveHeap()), "live-B")
			runtime.KeepAlive(e)
		})
	}
}

func liveHeap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// estate is a set of services. It feeds an engine as the leader does: ten changes per millisecond, and steps of 100 records every 200 ms.
type estate struct {
	services []string
	ids      [][]string // by instance and service
	engine   *incident.Engine
	now      int64
}

func newEstate(services, instances int) *estate {
	e := &estate{ids: make([][]string, instances)}
	for s := range services {
		e.services = append(e.services, fmt.Sprint("service", s))
		for i := range instances {
			e.ids[i] = append(e.ids[i], fmt.Sprintf("service%d-%d", s, i))
		}
	}
	return e
}

func (e *estate) start() {
	e.engine = incident.New(incident.Config{Grace: incident.DefaultGrace})
	e.now = 0
	e.pass(1000)
	e.engine.Start(incident.Progress{})
}

func (e *estate) register(instances int) {
	e.apply(instances, func(l incident.Lease) incident.Change { return incident.Change{After: l} })
}

func (e *estate) expire(instances int) {
	details := incident.Details{TTLMS: 10_000, SilentMS: 10_000, Renewed: true}
	e.apply(instances, func(l incident.Lease) incident.Change {
		return incident.Change{Before: l, End: incident.Expired, Details: details}
	})
}

// apply changes the first instances of each service.
func (e *estate) apply(instances int, changeOf func(incident.Lease) incident.Change) {
	for _, ids := range e.ids[:instances] {
		for s, id := range ids {
			if s%10 == 0 {
				e.pass(1)
			}

			c := changeOf(incident.Lease{State: incident.Healthy, Kind: lease.Instance, Service: e.services[s], Addressed: true})
			c.NS, c.ID = wire.DefaultNS, id
			e.engine.Apply(&c)
		}
	}
}

func (e *estate) pass(ms int64) {
	const stepSize, tickMS, dawn = 100, 200, 1_795_000_000_000

	before := e.now
	e.now += ms
	for !e.engine.Advance(e.now, wire.Time(dawn+e.now), stepSize) {
		e.engine.Take(stepSize)
	}

	for more := e.now/tickMS > before/tickMS; more; {
		more = e.engine.Take(stepSize).More
	}
}
