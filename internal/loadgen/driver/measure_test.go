package driver

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errRefused = errors.New("refused")

// fakeClient responds as its function does, and counts how often it is closed.
type fakeClient struct {
	send   func(context.Context) error
	closed *int
}

func (c fakeClient) SendRequest(ctx context.Context) error { return c.send(ctx) }

func (c fakeClient) Close() { *c.closed++ }

// respondAfter responds to each request after d.
func respondAfter(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d) // in the time of the bubble
		return nil
	}
}

func TestWarmUpIsNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closed := 0
		load := Load{Connections: 4, Duration: time.Second}
		got, err := MeasureClients(t.Context(), load, func(context.Context, int) (Client, error) {
			return fakeClient{respondAfter(10 * time.Millisecond), &closed}, nil
		})
		if p50 := got.Latency.ValueAtPercentile(50); err != nil || got.Requests != 400 || got.Took != time.Second || p50 < 9_900 || p50 > 10_200 || closed != 4 {
			t.Errorf("%d requests in %v, p50 %d µs, %d closed (%v)", got.Requests, got.Took, p50, closed, err)
		}
	})
}

func TestCPUTimeCoversTheMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closed := 0
		load := Load{Connections: 4, Duration: time.Second, CPUTime: func() (time.Duration, error) {
			return time.Duration(time.Now().UnixNano()), nil
		}}
		got, err := MeasureClients(t.Context(), load, func(context.Context, int) (Client, error) {
			return fakeClient{respondAfter(time.Millisecond), &closed}, nil
		})
		if err != nil || got.Requests != 4000 || got.CPUTime != got.Took {
			t.Errorf("%d requests, CPU time %v in %v (%v)", got.Requests, got.CPUTime, got.Took, err)
		}
	})
}

func TestMeasurementFailsWithAnyClient(t *testing.T) {
	for _, connects := range []bool{true, false} {
		closed := 0
		_, err := MeasureClients(t.Context(), Load{Connections: 3, Duration: time.Minute}, func(_ context.Context, n int) (Client, error) {
			if n == 2 && !connects {
				return nil, errRefused
			}
			return fakeClient{func(ctx context.Context) error {
				if n == 2 {
					return errRefused
				}
				<-ctx.Done()
				return context.Cause(ctx)
			}, &closed}, nil
		})
		if want := map[bool]int{true: 3, false: 2}[connects]; !errors.Is(err, errRefused) || closed != want {
			t.Errorf("connects %v: %v, %d closed", connects, err, closed)
		}
	}
}

// fakePipeline responds in order, to each request a millisecond after it was flushed.
type fakePipeline struct {
	buffered  int
	responses chan time.Time
	inFlight  atomic.Int64
	most      int64 // requests that were in flight at once
	broken    bool
}

func newFakePipeline() *fakePipeline { return &fakePipeline{responses: make(chan time.Time, 1000)} }

func (p *fakePipeline) Send() error {
	p.buffered++
	p.most = max(p.most, p.inFlight.Add(1))
	return nil
}

func (p *fakePipeline) Flush() error {
	for ; p.buffered > 0; p.buffered-- {
		p.responses <- time.Now().Add(time.Millisecond)
	}
	return nil
}

func (p *fakePipeline) Receive() error {
	time.Sleep(time.Until(<-p.responses)) // in the time of the bubble
	if p.broken {
		return errRefused
	}
	p.inFlight.Add(-1)
	return nil
}

func (p *fakePipeline) Close() {}

func TestPipelineKeepsToItsDepth(t *testing.T) {
	for _, depth := range []int{1, 7, 100} {
		synctest.Test(t, func(t *testing.T) {
			p, left, h := newFakePipeline(), 500, NewHistogram()
			err := SendPipelined(t.Context(), p, depth, func() bool { left--; return left >= 0 }, h)
			if err != nil || h.TotalCount() != 500 || p.most > int64(depth) || p.inFlight.Load() != 0 {
				t.Errorf("depth %d: %d responses, %d at most in flight, %d left (%v)", depth, h.TotalCount(), p.most, p.inFlight.Load(), err)
			}
		})
	}
}

func TestPipelinesAreMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := Load{Connections: 2, Duration: time.Second, Depth: 10}
		got, err := MeasurePipelines(t.Context(), load, func(context.Context, int) (Pipeline, error) { return newFakePipeline(), nil })
		if err != nil || got.Requests < 19_000 || got.Requests > 21_000 {
			t.Errorf("%d requests (%v)", got.Requests, err)
		}
	})
}

func TestPipelineFailsWithItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakePipeline()
		p.broken = true
		if err := SendPipelined(t.Context(), p, 3, func() bool { return true }, NewHistogram()); !errors.Is(err, errRefused) {
			t.Errorf("got %v", err)
		}
	})
}
