package backoff

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelaysDoubleUpToMax(t *testing.T) {
	for e, want := range map[Exponential][]time.Duration{
		{First: 3, Max: 25}:                  {3, 6, 12, 24, 25, 25},
		{First: 3, Max: 24}:                  {3, 6, 12, 24, 24},
		{First: 9, Max: 5}:                   {5, 5},
		{First: 0, Max: 5}:                   {0, 0},
		{First: 1 << 61, Max: math.MaxInt64}: {1 << 61, 1 << 62, math.MaxInt64, math.MaxInt64},
	} {
		last := e.Delay(0)
		if last != 0 {
			t.Errorf("%+v: Delay(0) = %d, want 0", e, last)
		}
		for i, d := range want {
			if last = e.Next(last); last != d || e.Delay(i+1) != d {
				t.Errorf("%+v, failure %d: Next = %d and Delay = %d, want %d", e, i+1, last, e.Delay(i+1), d)
			}
		}
		if got := e.Delay(1000); got != last {
			t.Errorf("%+v: Delay(1000) = %d, want %d", e, got, last)
		}
	}
}

func TestJitterCoversItsRange(t *testing.T) {
	for name, c := range map[string]struct {
		draw      func() time.Duration
		low, high time.Duration
	}{
		"half":           {func() time.Duration { return HalfJitter(10) }, 5, 10},
		"half, negative": {func() time.Duration { return HalfJitter(-4) }, -4, -4},
		"a tenth":        {func() time.Duration { return Jitter(30, 10) }, 27, 33},
		"too short":      {func() time.Duration { return Jitter(9, 10) }, 9, 9},
		"negative":       {func() time.Duration { return Jitter(-30, 10) }, -30, -30},
	} {
		low, high := c.draw(), c.draw()
		for range 1000 {
			d := c.draw()
			low, high = min(low, d), max(high, d)
		}
		if low != c.low || high != c.high {
			t.Errorf("%s: from %d to %d, want from %d to %d", name, low, high, c.low, c.high)
		}
	}
}

func TestWaitEndsWithTheDelayOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, cause := time.Now(), errors.New("closed")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, cause)
		defer cancel()
		if !Sleep(ctx, 0) || !Sleep(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("Sleep failed, or took %s instead of 1s", time.Since(start))
		}
		if err := Wait(ctx, time.Hour); !errors.Is(err, cause) || time.Since(start) != 3*time.Second {
			t.Errorf("Wait = %v after %s, want the cause after 3s", err, time.Since(start))
		}
		if Sleep(ctx, 0) {
			t.Error("Sleep succeeded with a context that had ended")
		}
	})
}

func TestTicksEndWithTheContextOrTheLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		for range Ticks(ctx, time.Second) {
			break
		}
		if n := len(slices.Collect(Ticks(ctx, time.Second))); n != 2 || time.Since(start) != 3500*time.Millisecond {
			t.Errorf("%d more ticks until %s, want 2 until 3.5s", n, time.Since(start))
		}
	})
}

func TestShortTicksCoincide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		start := time.Now() // a whole second
		time.Sleep(37 * ms)
		var got []time.Duration
		for range Ticks(t.Context(), 100*ms) {
			if got = append(got, time.Since(start)); len(got) == 2 {
				time.Sleep(350 * ms)
			} else if len(got) == 4 {
				break
			}
		}
		if want := []time.Duration{100 * ms, 200 * ms, 550 * ms, 600 * ms}; !slices.Equal(got, want) {
			t.Errorf("ticks at %v, want %v", got, want)
		}
	})
}

func TestPollEndsWithItsConditionTimeoutOrContext(t *testing.T) {
	for _, c := range []struct {
		name                string
		trueAfter, ctxAfter time.Duration
		want                bool
		took                time.Duration
	}{
		{"at once", 0, time.Hour, true, 0},
		{"later", 3 * time.Second, time.Hour, true, 4 * time.Second},
		{"timeout", time.Hour, time.Hour, false, 6 * time.Second},
		{"context", time.Hour, time.Second, false, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.ctxAfter)
			defer cancel()
			start := time.Now()

			got := Poll(ctx, 2*time.Second, 5*time.Second, func() bool { return time.Since(start) >= c.trueAfter })
			if took := time.Since(start); got != c.want || took != c.took {
				t.Errorf("%s: %v after %v, want %v after %v", c.name, got, took, c.want, c.took)
			}
		})
	}
}
