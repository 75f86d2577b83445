package telemetry

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestStarvationIsTheRecentShareOfLateTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Starvation
		// tick runs for a time in which each tick is late by the same amount, and checks the ratio.
		tick := func(total, every, late time.Duration, want float64) {
			t.Helper()
			for range total / every {
				idleSince := time.Now()
				time.Sleep(every)
				s.NoteTick(time.Now().Add(-late), idleSince)
			}
			if got := s.Ratio(); math.Abs(got-want) > 0.001 || len(s.late) > 301 {
				t.Errorf("after %v with a tick every %v that is %v late: ratio %v from %d stretches, want %v", total, every, late, got, len(s.late), want)
			}
		}
		tick(time.Minute, 100*time.Millisecond, 99*time.Millisecond, 0)
		tick(time.Hour, 400*time.Millisecond, 200*time.Millisecond, 0.5)
		tick(18*time.Second, 20*time.Millisecond, 0, 0.2)
		tick(12*time.Second, 20*time.Millisecond, 0, 0)
		tick(time.Minute, 20*time.Millisecond, time.Second, 0) // the receiver was busy
		tick(time.Hour, time.Hour, time.Hour, 1)
	})
}
