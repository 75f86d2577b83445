// Package loglimit keeps a fault that lasts from filling the log with the same
// message.
package loglimit

import (
	"sync"
	"time"
)

// Limiter lets one message about each subject through per interval. A subject is
// whatever tells messages apart: the text, a node id, an address. Its methods may
// be called concurrently.
type Limiter struct {
	interval    time.Duration
	maxSubjects int

	mu     sync.Mutex // guards logged
	logged map[string]entry
}

// entry is the last message about a subject that was logged.
type entry struct {
	at         time.Time
	suppressed int // messages since then
}

// New returns a limiter that remembers at most maxSubjects subjects. When one more
// comes, it forgets all of them, so that each may be logged again at once.
func New(interval time.Duration, maxSubjects int) *Limiter {
	return &Limiter{interval: interval, maxSubjects: maxSubjects, logged: make(map[string]entry)}
}

// Allow reports whether to log a message about subject, and then also how many were
// suppressed since the last one that was logged.
func (l *Limiter) Allow(subject string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	last, known := l.logged[subject]
	if known && now.Sub(last.at) < l.interval {
		last.suppressed++
		l.logged[subject] = last
		return 0, false
	}
	if !known && len(l.logged) >= l.maxSubjects {
		clear(l.logged)
	}
	l.logged[subject] = entry{at: now}
	return last.suppressed, true
}

// Forget lets the next message about subject through at once. Call it when the
// fault is over.
func (l *Limiter) Forget(subject string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.logged, subject)
}
