package collector

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// BenchmarkBeat measures a heartbeat from the call to its result, with so many callers
// at a time. Each has its own context, as in the HTTP server. The log commits at once.
func BenchmarkBeat(b *testing.B) {
	for _, callers := range []int{1, 64, 512} {
		for _, timeout := range []time.Duration{0, 2 * time.Second} {
			b.Run(fmt.Sprintf("callers=%d/timeout=%v", callers, timeout), func(b *testing.B) {
				c := running(b, Config{Timeout: timeout, MaxLinger: time.Nanosecond})
				var left atomic.Int64
				left.Store(int64(b.N))
				b.ReportAllocs()
				b.ResetTimer()
				runCallers(b, callers, func(ctx context.Context, caller uint64) {
					for seq := uint64(1); left.Add(-1) >= 0; seq++ {
						r, _, err := c.Beat(ctx, caller, seq)
						if err != nil || r.Current != seq {
							b.Errorf("beat %d: %+v, %v", seq, r, err)
							return
						}
					}
				})
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "beats/s")
			})
		}
	}
}

// told counts the results of a session's beats, and signals when none is missing.
type told struct {
	left atomic.Int64
	all  chan struct{}
}

func (w *told) BeatDone(uint64, registry.BeatResult, Commit, error) {
	if w.left.Add(-1) == 0 {
		w.all <- struct{}{}
	}
}

// BenchmarkBeatLater measures heartbeats with a callback. Sessions have many of them in
// flight.
func BenchmarkBeatLater(b *testing.B) {
	for _, pipeline := range []int{1, 100} {
		b.Run(fmt.Sprintf("pipeline=%d", pipeline), func(b *testing.B) {
			c := running(b, Config{MaxLinger: time.Nanosecond})
			w := &told{all: make(chan struct{}, 1)}
			b.ReportAllocs()
			for seq := uint64(1); b.Loop(); seq++ {
				w.left.Store(int64(pipeline))
				for i := range pipeline {
					c.BeatLater(uint64(i)+1, seq, time.Time{}, w, 0)
				}
				<-w.all
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(pipeline), "ns/beat")
		})
	}
}

// BenchmarkBeats measures groups of so many beats, from 16 callers.
func BenchmarkBeats(b *testing.B) {
	for _, size := range []int{16, 1000, 8000} {
		b.Run(fmt.Sprintf("beats=%d", size), func(b *testing.B) {
			c := running(b, Config{})
			group := span(1, size)
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			runCallers(b, 16, func(ctx context.Context, _ uint64) {
				for left.Add(-1) >= 0 {
					if r, _, err := c.Beats(ctx, "", group); err != nil || len(r) != size {
						b.Errorf("%d results, %v", len(r), err)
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

// runCallers runs f in n goroutines, each with its own context, and waits for them.
func runCallers(b *testing.B, n int, f func(ctx context.Context, caller uint64)) {
	var wait sync.WaitGroup
	for i := range n {
		wait.Go(func() {
			ctx, cancel := context.WithCancel(b.Context())
			defer cancel()
			f(ctx, uint64(i+1))
		})
	}
	wait.Wait()
}

// BenchmarkMarkHeard measures MarkHeard with so many suspects while 450,000 beats are
// waiting.
func BenchmarkMarkHeard(b *testing.B) {
	for _, count := range []int{1, 2000, 20_000} {
		b.Run(fmt.Sprintf("suspects=%d", count), func(b *testing.B) {
			c := full(b, 450_000)
			suspects := make([]registry.Suspect, count)
			for i := range suspects {
				suspects[i].Epoch = uint64(i)*1_000 + 500_000
			}
			b.ReportAllocs()
			for b.Loop() {
				c.MarkHeard(suspects)
			}
		})
	}
}
