package clientsdk

import "time"

// instant is a point in time on both clocks of this machine.
type instant struct {
	at   time.Time     // has the reading of Go's monotonic clock, which stands still while the machine sleeps
	boot time.Duration // the result of sinceBoot, which also counts while the machine sleeps
}

func (i instant) add(d time.Duration) instant { return instant{i.at.Add(d), i.boot + d} }

// clock measures how long something has lasted. It reads two clocks and returns the greater
// result. While the machine is awake they agree. After a sleep, the boot clock is ahead.
type clock struct {
	boot func() time.Duration
}

// newClock returns the machine's clock. In a testing/synctest bubble it ignores the boot clock,
// which would turn the real time that a test waits for the CPU into a sleep of the machine.
func newClock() clock {
	if now := time.Now(); now == now.Round(0) { //nolint:staticcheck // only a bubble's time lacks a monotonic reading
		return clock{boot: func() time.Duration { return 0 }}
	}
	return clock{boot: sinceBoot}
}

func (c clock) now() instant {
	return instant{at: time.Now(), boot: c.boot()}
}

func (c clock) since(i instant) time.Duration {
	return max(time.Since(i.at), c.boot()-i.boot)
}

// slept returns how long the machine has slept since i.
func (c clock) slept(i instant) time.Duration { return c.since(i) - time.Since(i.at) }
