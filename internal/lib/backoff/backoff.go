// Package backoff computes the delays between retries, and waits for a delay, a period or a condition
// unless a context ends. The caller keeps the loop, and decides what to retry and when to give up.
package backoff

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// Exponential is a series of delays that starts at First and doubles up to Max.
type Exponential struct {
	First, Max time.Duration
}

// Delay returns the delay after this number of failures in a row: 0 after none, First after one.
func (e Exponential) Delay(failures int) time.Duration {
	if failures <= 0 {
		return 0
	}
	if e.First > e.Max>>(failures-1) { // shifts Max down, because shifting First up could overflow
		return e.Max
	}
	return e.First << (failures - 1)
}

// Next returns the delay that follows last. First follows 0.
func (e Exponential) Next(last time.Duration) time.Duration {
	if last > e.Max/2 {
		return e.Max
	}
	return min(max(2*last, e.First), e.Max)
}

// HalfJitter returns a random duration between d/2 and d, so that clients that failed
// together do not retry together.
func HalfJitter(d time.Duration) time.Duration {
	if d <= 1 {
		return d
	}
	return d/2 + rand.N(d/2+1)
}

// Jitter returns a random duration between d - d/n and d + d/n.
func Jitter(d time.Duration, n int) time.Duration {
	spread := d / time.Duration(n)
	if spread <= 0 {
		return d
	}
	return d - spread + rand.N(2*spread+1)
}

// Wait waits for d. If ctx has ended or ends first, it returns the cause.
func Wait(ctx context.Context, d time.Duration) error {
	if ctx.Err() != nil || d <= 0 {
		return context.Cause(ctx)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Sleep is Wait for callers that do not need the cause. It returns false if ctx has ended or
// ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return Wait(ctx, d) == nil }

// Poll calls done at intervals until it returns true. It returns false if the timeout passes or
// ctx ends first.
func Poll(ctx context.Context, interval, timeout time.Duration, done func() bool) bool {
	for start := time.Now(); !done(); {
		if time.Since(start) > timeout || !Sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// Ticks yields once per period until ctx ends, at the times that UntilTick chooses. Like a
// time.Ticker, it drops the ticks that a slow loop misses.
func Ticks(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		timer := time.NewTimer(UntilTick(time.Now(), period))
		defer timer.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case at := <-timer.C:
				timer.Reset(UntilTick(time.Now(), period))
				if !yield(at) {
					return
				}
			}
		}
	}
}

// AwaitTick is Sleep until a tick that is about one period away, see UntilTick.
func AwaitTick(ctx context.Context, period time.Duration) bool {
	return Sleep(ctx, UntilTick(time.Now(), period))
}

// tickGrid divides the wall clock into the moments at which background loops wake up.
const tickGrid = 100 * time.Millisecond

// UntilTick returns the time from now until the tick that follows the one that was received at last.
//
// Waking an idle process costs far more than the work of most loops, so they wake up together: a tick
// is brought forward to a multiple of tickGrid, or of the period if that is shorter. A step of the
// wall clock only shortens one period.
func UntilTick(last time.Time, period time.Duration) time.Duration {
	grid := min(period, tickGrid)
	next := last.Add(period + grid/16) // the last tick may have been a little early
	return time.Until(next) - time.Duration(next.UnixNano())%grid
}

// UntilNextTick returns the time until the next moment at which background loops wake up.
func UntilNextTick() time.Duration {
	return tickGrid - time.Duration(time.Now().UnixNano())%tickGrid
}
