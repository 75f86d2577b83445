package session

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type delayingGate time.Duration

func (g delayingGate) Wait() { time.Sleep(time.Duration(g)) }

func TestLeavesWaitOnlyForACrowdThatCloses(t *testing.T) {
	for _, tt := range []struct {
		closing    int
		each, want time.Duration
	}{
		{crowdSize - 1, 0, 0},
		{crowdSize, 0, crowdGap},
		{100, 10 * time.Millisecond, 700*time.Millisecond + crowdGap},
		{1000, 10 * time.Millisecond, maxCrowdDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, start := newDepartures(1), time.Now()
			defer d.stop()
			for i := range tt.closing {
				d.running.Go(func() { d.admitClose(delayingGate(time.Duration(tt.closing-i) * tt.each)) })
				synctest.Wait()
			}
			if err := d.attempt(context.Context.Err); err != nil || time.Since(start) != tt.want {
				t.Errorf("%+v: the leave waited %v: %v", tt, time.Since(start), err)
			}
		})
	}
}

func TestLeavesInFlightAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDepartures(1)
		defer d.stop()
		var begun atomic.Int32
		committed := make(chan error)
		for range maxLeaving + 1 {
			d.running.Go(func() { _ = d.attempt(func(context.Context) error { begun.Add(1); return <-committed }) })
		}
		synctest.Wait()
		before := begun.Load()
		defer close(committed)
		time.Sleep(leavingFor) // the commits are slow
		if synctest.Wait(); before != maxLeaving || begun.Load() != maxLeaving+1 {
			t.Errorf("%d leaves began at once, and %d in all", before, begun.Load())
		}
	})
}
