package telemetry

import (
	"sync"
	"time"
)

const (
	// minStarvation is the least lateness of a tick that counts. A busy node has less.
	minStarvation = 100 * time.Millisecond
	// starvationWindow.Seconds() is how far Starvation looks back.
	starvationWindow = 30 * time.Second
)

// Starvation measures how much of the recent past a process spent waiting to run, by the lateness of a
// ticker that it has anyway. The zero value is ready, and its methods are safe for concurrent use.
type Starvation struct {
	mu   sync.Mutex // guards late
	late []stretch  // oldest first; they do not overlap, so starvationWindow limits their number
}

type stretch struct{ from, to time.Time }

// NoteTick records a tick that has just been received. due is its value. Time before idleSince, when
// the receiver began to wait for it, does not count: the receiver may have waited for a lock or the disk.
func (s *Starvation) NoteTick(due, idleSince time.Time) {
	if due.Before(idleSince) {
		due = idleSince
	}
	now := time.Now()
	if now.Sub(due) < minStarvation {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = append(s.late, stretch{due, now})
	for now.Sub(s.late[0].to) > starvationWindow {
		s.late = s.late[1:]
	}
}

// Ratio returns the share of the last 30 s in which a tick was late.
func (s *Starvation) Ratio() float64 {
	begin := time.Now().Add(-starvationWindow)
	var sum time.Duration
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.late {
		sum += max(0, min(l.to.Sub(l.from), l.to.Sub(begin)))
	}
	return sum.Seconds() / starvationWindow.Seconds()
}
