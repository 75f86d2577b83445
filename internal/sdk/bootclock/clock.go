// Package bootclock measures time that includes the sleep of the machine.
package bootclock

import "time"

// Instant is a point in time on both clocks of this machine.
type Instant struct {
	At   time.Time     // has the reading of Go's monotonic clock, which stands still while the machine sleeps
	boot time.Duration // the result of sinceBoot, which also counts while the machine sleeps
}

// Add returns the instant d after i.
func (i Instant) Add(d time.Duration) Instant { return Instant{i.At.Add(d), i.boot + d} }

// Clock measures how long something has lasted. It reads two clocks and returns the greater
// result. While the machine is awake they agree. After a sleep, the boot clock is ahead.
type Clock struct {
	Boot func() time.Duration
}

// New returns the machine's clock. In a testing/synctest bubble it ignores the boot clock,
// which would turn the real time that a test waits for the CPU into a sleep of the machine.
func New() Clock {
	if now := time.Now(); now == now.Round(0) { //nolint:staticcheck // only a bubble's time lacks a monotonic reading
		return Clock{Boot: func() time.Duration { return 0 }}
	}
	return Clock{Boot: sinceBoot}
}

// Now reads both clocks.
func (c Clock) Now() Instant {
	return Instant{At: time.Now(), boot: c.Boot()}
}

// Since returns the time that has passed since i, awake or asleep.
func (c Clock) Since(i Instant) time.Duration {
	return max(time.Since(i.At), c.Boot()-i.boot)
}

// Slept returns how long the machine has slept since i.
func (c Clock) Slept(i Instant) time.Duration { return c.Since(i) - time.Since(i.At) }
