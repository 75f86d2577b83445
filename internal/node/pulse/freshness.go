package pulse

import (
	"sync"
	"time"
)

// freshness tells how old a follower's replica is. A pulse says what was committed at a
// certain time; once the replica has applied that, it is at most as old as that pulse.
// The age is never understated (see forward.OnPulse).
type freshness struct {
	mu      sync.Mutex
	waiting []commitNote // not applied yet, oldest first; at most 64
	reached time.Time    // of the newest note whose commit index is applied
}

type commitNote struct {
	at        time.Time
	committed uint64
}

// noteCommit notes the commit index of a pulse that was sent no earlier than at.
func (h *freshness) noteCommit(at time.Time, committed uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.waiting) == 64 { // far behind: keep every second one
		for i := range 32 {
			h.waiting[i] = h.waiting[2*i]
		}
		h.waiting = h.waiting[:32]
	}
	h.waiting = append(h.waiting, commitNote{at, committed})
}

// staleness returns how old the replica is at most, or false if it has not caught up
// with any pulse.
func (h *freshness) staleness(applied uint64) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.waiting) > 0 && h.waiting[0].committed <= applied {
		h.reached = h.waiting[0].at
		h.waiting = h.waiting[1:]
	}
	if h.reached.IsZero() {
		return 0, false
	}
	return time.Since(h.reached), true
}
