//go:build linux

package burst_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

// BenchmarkOverload starts calls at a steady rate that two cores cannot serve, each with a timeout of 2 s.
// Meanwhile the same client holds a lease with a TTL of 3 s, on a secured cluster of three nodes.
func BenchmarkOverload(b *testing.B) {
	config := start(b, build(b), 3, true)

	for _, load := range []struct {
		workload
		perSecond int
	}{{locks, 3000}, {sends, 8000}} {
		b.Run(load.name, func(b *testing.B) { overload(b, config, load.workload, load.perSecond) })
	}
}

func overload(b *testing.B, config clientsdk.Config, w workload, perSecond int) {
	duration := 10 * time.Second
	if testing.Short() {
		duration = 100 * time.Millisecond
	}

	var served, lost int64
	conns := new(connCounter)
	config.WrapTransport = conns.wrap
	for b.Loop() {
		c := dial(b, config)
		lease, err := c.Register(b.Context(), clientsdk.Registration{TTL: 3 * time.Second})
		if err != nil {
			b.Fatal(err)
		}
		epoch := lease.Epoch()

		served += callSteadily(b.Context(), c, w, perSecond, duration)
		if lease.Epoch() != epoch {
			lost++
		}
		c.Close()
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(served)/duration.Seconds()/float64(b.N), "served/s")
	b.ReportMetric(float64(conns.count.Load())/float64(b.N), "conns/op")
	b.ReportMetric(float64(lost)/float64(b.N), "leases-lost/op")
}

// callSteadily starts each call on schedule, however many are pending. It returns how many succeeded.
func callSteadily(ctx context.Context, c *clientsdk.Client, w workload, perSecond int, duration time.Duration) int64 {
	var served atomic.Int64
	var all sync.WaitGroup

	began := time.Now()
	for due := time.Duration(0); due < duration; due += time.Second / time.Duration(perSecond) {
		time.Sleep(due - time.Since(began))
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()

			if w.call(ctx, c, fmt.Sprint("overload-", names.Add(1))) == nil {
				served.Add(1)
			}
		})
	}

	all.Wait()
	return served.Load()
}
