package forward

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

// quickLog answers every batch at once and stores nothing.
type quickLog struct{ index atomic.Uint64 }

func (l *quickLog) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	results := make([]registry.Result, len(b.Commands))
	for i, cmd := range b.Commands {
		if r, ok := cmd.(*registry.Renew); ok {
			results[i].Beats = make([]registry.BeatResult, r.Beats.Len())
		}
	}
	at := collector.Commit{Index: l.index.Add(1)}
	go done(results, at, nil)
}

// BenchmarkForwardedBeat measures heartbeats of 512 callers on a follower: through its
// collector, a stream over TCP and the leader's collector, and back.
func BenchmarkForwardedBeat(b *testing.B) {
	ctx, cancel := context.WithCancel(b.Context())
	var parts sync.WaitGroup
	leader := &oneLeader{Collector: collector.New(collector.Config{MaxLinger: time.Nanosecond})}
	leader.Attach(&quickLog{}, true)
	follower := collector.New(collector.Config{MaxLinger: time.Nanosecond})
	parts.Go(func() { leader.Run(ctx) })
	parts.Go(func() { follower.Run(ctx) })

	far, near := benchPort(b, "n1"), benchPort(b, "n2")
	far.HandleStream(func(from peer.Identity, s *peer.Stream) { _ = leader.serve(ctx, from.ServerID(), s) })
	stream, err := near.DialStream(ctx, far.Addr(), "")
	if err != nil {
		b.Fatal(err)
	}
	link := NewLink(stream, func([]byte, time.Time) ([]byte, error) { return nil, nil })
	parts.Go(func() { _ = link.Run(ctx) })
	follower.Attach(link, false)

	var left atomic.Int64
	left.Store(int64(b.N))
	b.ReportAllocs()
	b.ResetTimer()
	var callers sync.WaitGroup
	for caller := range uint64(512) {
		callers.Go(func() {
			results := make(chan collector.RenewalResult, 1)
			done := func(r collector.RenewalResult) { results <- r }
			for seq := uint64(1); left.Add(-1) >= 0; seq++ {
				follower.Renew(collector.Renewal{Epoch: caller, Seq: seq}, done)
				if err := (<-results).Err; err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "beats/s")
	cancel()
	parts.Wait()
}

func benchPort(b *testing.B, node string) *peer.Port {
	id := peer.Identity{Node: node, Incarnation: fmt.Sprintf("%016x", node), ClusterID: "bench"}
	port, err := peer.Open(peer.Config{Network: peer.TCP{}, Addr: "127.0.0.1:0", Identity: func() peer.Identity { return id }})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = port.Close() })
	return port
}

// forwarded returns a batch of n heartbeats, and the leader's answer.
func forwarded(n int) (batch []registry.Command, results []registry.Result) {
	beats := make(registry.Beats, 0, n*registry.BeatSize)
	outcomes := make([]registry.BeatResult, n)
	for i := range n {
		beats = beats.Append(1_000_000+uint64(i), 17)
		outcomes[i] = registry.BeatResult{TTL: 10_000, RemainingMS: 10_000}
	}
	return []registry.Command{&registry.Renew{Beats: beats}}, []registry.Result{{Revision: 1_000_000, Beats: outcomes}}
}

func frames(b *testing.B, f func(b *testing.B, n int)) {
	for _, n := range []int{1, 16, 1000, 8000} {
		b.Run(fmt.Sprintf("beats=%d", n), func(b *testing.B) {
			f(b, n)
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/beat")
		})
	}
}

// BenchmarkEncodeBatchFrame measures how a follower encodes a batch.
func BenchmarkEncodeBatchFrame(b *testing.B) {
	frames(b, func(b *testing.B, n int) {
		commands, _ := forwarded(n)
		frame := appendBatch(nil, collector.Batch{Commands: commands})
		b.SetBytes(int64(len(frame)))
		b.ReportAllocs()
		for b.Loop() {
			frame = appendBatch(frame[:0], collector.Batch{Commands: commands})
		}
	})
}

// BenchmarkDecodeBatchFrame measures how the leader decodes a batch.
func BenchmarkDecodeBatchFrame(b *testing.B) {
	frames(b, func(b *testing.B, n int) {
		commands, _ := forwarded(n)
		frame := appendBatch(nil, collector.Batch{Commands: commands})
		b.SetBytes(int64(len(frame)))
		b.ReportAllocs()
		for b.Loop() {
			if _, err := parseBatch(frame); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkEncodeResultsFrame measures how the leader encodes the answer.
func BenchmarkEncodeResultsFrame(b *testing.B) {
	frames(b, func(b *testing.B, n int) {
		_, results := forwarded(n)
		frame := appendResults(nil, results, collector.Commit{Index: 1})
		b.SetBytes(int64(len(frame)))
		b.ReportAllocs()
		for b.Loop() {
			frame = appendResults(frame[:0], results, collector.Commit{Index: 1})
		}
	})
}

// BenchmarkDecodeResultsFrame measures how the follower decodes the answer.
func BenchmarkDecodeResultsFrame(b *testing.B) {
	frames(b, func(b *testing.B, n int) {
		_, results := forwarded(n)
		frame := appendResults(nil, results, collector.Commit{Index: 1})
		b.SetBytes(int64(len(frame)))
		b.ReportAllocs()
		for b.Loop() {
			if _, _, err := parseResults(frame); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// TestFramesTakeNoMemoryForABeat: the allocations for a batch do not grow with its
// size, except for the outcomes of its heartbeats.
func TestFramesTakeNoMemoryForABeat(t *testing.T) {
	for _, n := range []int{1, 8000} {
		commands, results := forwarded(n)
		batch, answer := appendBatch(nil, collector.Batch{Commands: commands}), appendResults(nil, results, collector.Commit{})
		for _, c := range []struct {
			what string
			most float64
			f    func()
		}{
			{"encoding a batch", 0, func() { batch = appendBatch(batch[:0], collector.Batch{Commands: commands}) }},
			{"decoding a batch", 2, func() { _, _ = parseBatch(batch) }},
			{"encoding results", 0, func() { answer = appendResults(answer[:0], results, collector.Commit{}) }},
			{"decoding results", 2, func() { _, _, _ = parseResults(answer) }},
		} {
			if got := testing.AllocsPerRun(100, c.f); got > c.most {
				t.Errorf("%s of %d beats allocates %v times, want at most %v", c.what, n, got, c.most)
			}
		}
	}
}
