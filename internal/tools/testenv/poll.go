package testenv

import (
	"errors"
	"testing"
	"time"
)

// Poller waits for a condition by checking it repeatedly. It uses only package time, so it waits
// in virtual time inside a synctest bubble, and in real time outside.
type Poller struct {
	Interval    time.Duration // the pause after a failed check
	MaxInterval time.Duration // if set, the pause doubles up to this
}

// Eventually and Retry poll every 10 ms. A test that depends on the interval has its own Poller.
var (
	Eventually = Poller{Interval: 10 * time.Millisecond}.Eventually
	Retry      = Poller{Interval: 10 * time.Millisecond}.Retry
)

// Eventually is Retry for a condition, which what describes.
func (p Poller) Eventually(t testing.TB, timeout time.Duration, what string, condition func() bool) time.Duration {
	t.Helper()
	unmet := errors.New(what)
	return p.Retry(t, timeout, func() error {
		if condition() {
			return nil
		}
		return unmet
	})
}

// Retry calls try until it returns nil, and returns how long that took. The first error after the
// timeout ends the test.
func (p Poller) Retry(t testing.TB, timeout time.Duration, try func() error) time.Duration {
	t.Helper()
	began, pause := time.Now(), p.Interval
	for err := try(); err != nil; err = try() {
		if time.Since(began) > timeout {
			t.Fatalf("not within %v: %v", timeout, err)
		}
		time.Sleep(pause)
		pause = max(p.Interval, min(2*pause, p.MaxInterval))
	}
	return time.Since(began)
}
