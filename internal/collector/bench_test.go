package collector

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// newRenewer returns a function that renews and waits for the result, for one goroutine.
func newRenewer(c *Collector) func(Renewal) RenewalResult {
	results := make(chan RenewalResult, 1)
	done := func(r RenewalResult) { results <- r }
	return func(r Renewal) RenewalResult {
		c.Renew(r, done)
		return <-results
	}
}

// BenchmarkBeat measures a heartbeat from the call to its result, with so many callers
// at a time, as in the HTTP server. The log commits at once.
func BenchmarkBeat(b *testing.B) {
	for _, callers := range []int{1, 64, 512} {
		for _, timeout := range []time.Duration{0, 2 * time.Second} {
			b.Run(fmt.Sprintf("callers=%d/timeout=%v", callers, timeout), func(b *testing.B) {
				c := running(b, Config{Timeout: timeout, MaxLinger: time.Nanosecond})
				var left atomic.Int64
				left.Store(int64(b.N))
				b.ReportAllocs()
				b.ResetTimer()
				runCallers(callers, func(caller uint64) {
					renew := newRenewer(c)
					for seq := uint64(1); left.Add(-1) >= 0; seq++ {
						r := renew(Renewal{Epoch: caller, Seq: seq})
						if r.Err != nil || r.Beats[0].Current != seq {
							b.Errorf("beat %d: %+v", seq, r)
							return
						}
					}
				})
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "beats/s")
			})
		}
	}
}

// BenchmarkBeatPipeline measures the heartbeats of a session, which has many of them in flight.
func BenchmarkBeatPipeline(b *testing.B) {
	for _, pipeline := range []int{1, 100} {
		b.Run(fmt.Sprintf("pipeline=%d", pipeline), func(b *testing.B) {
			c := running(b, Config{MaxLinger: time.Nanosecond})
			var left atomic.Int64
			all := make(chan struct{}, 1)
			done := func(RenewalResult) {
				if left.Add(-1) == 0 {
					all <- struct{}{}
				}
			}

			b.ReportAllocs()
			for seq := uint64(1); b.Loop(); seq++ {
				left.Store(int64(pipeline))
				for i := range pipeline {
					c.Renew(Renewal{Epoch: uint64(i) + 1, Seq: seq}, done)
				}
				<-all
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(pipeline), "ns/beat")
		})
	}
}

// BenchmarkBeats measures groups of so many beats, from 16 callers.
func BenchmarkBeats(b *testing.B) {
	for _, size := range []int{16, 1000, 8000} {
		b.Run(fmt.Sprintf("beats=%d", size), func(b *testing.B) {
			c := running(b, Config{Timeout: 2 * time.Second})
			group := span(1, size)
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			runCallers(16, func(uint64) {
				renew := newRenewer(c)
				for left.Add(-1) >= 0 {
					if r := renew(Renewal{Group: group}); r.Err != nil || len(r.Beats) != size {
						b.Errorf("%d results, %v", len(r.Beats), r.Err)
						return
					}
				}
			})
			b.ReportMetric(float64(size)*float64(b.N)/b.Elapsed().Seconds(), "beats/s")
		})
	}
}

// BenchmarkLayOut measures creating the commands of a batch from so many groups.
func BenchmarkLayOut(b *testing.B) {
	for _, groups := range []int{1, 8} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			units := make([]*unit, groups)
			for i := range units {
				units[i] = newUnit(&registry.Renew{Beats: span(1, 1000)})
			}
			b.ReportAllocs()
			for b.Loop() {
				if commands := layOutCommands(units); len(commands) != 1 {
					b.Fatalf("%d commands", len(commands))
				}
			}
		})
	}
}

func running(b *testing.B, cfg Config) *Collector {
	c := New(cfg)
	c.Attach(&straight{}, true)
	ctx, cancel := context.WithCancel(b.Context())
	ran := make(chan struct{})
	go func() {
		defer close(ran)
		c.Run(ctx)
	}()
	b.Cleanup(func() {
		cancel()
		<-ran
	})
	return c
}

// runCallers runs f in n goroutines, and waits for them.
func runCallers(n int, f func(caller uint64)) {
	var wait sync.WaitGroup
	for i := range n {
		wait.Go(func() { f(uint64(i + 1)) })
	}
	wait.Wait()
}

// BenchmarkMarkHeard measures MarkHeard with so many overdue leases while 450,000 beats are
// waiting.
func BenchmarkMarkHeard(b *testing.B) {
	for _, count := range []int{1, 2000, 20_000} {
		b.Run(fmt.Sprintf("suspects=%d", count), func(b *testing.B) {
			c := full(b, 450_000)
			overdue := make([]expiry.Overdue, count)
			for i := range overdue {
				overdue[i].Epoch = uint64(i)*1_000 + 500_000
			}
			b.ReportAllocs()
			for b.Loop() {
				c.MarkHeard(overdue)
			}
		})
	}
}
