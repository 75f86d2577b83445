package pulse

import (
	"math"
	"sync"
	"time"
)

// unbounded is the age of a replica that has not caught up with any pulse.
const unbounded = time.Duration(math.MaxInt64)

// freshness tells how old a follower's replica is. A pulse says what was committed at a
// certain time; once the replica has applied that, it is at most as old as that pulse.
// The age is never understated (see forward.OnPulse).
type freshness struct {
	mu      sync.Mutex
	waiting []commitNote // not applied yet, oldest first; at most 64
	reached time.Time    // of the newest note whose commit index is applied

	// contact is a clock that runs only while pulses arrive. It leaves out the time without a leader,
	// and pauses of this process.
	contact time.Duration
	noted   time.Time // when the last pulse arrived

	// These serve clockLag.
	applied uint64        // the highest applied index that a caller has passed
	timed   uint64        // the index of the registry's newest entry, which has set the replica's time
	oldest  time.Duration // the greatest age of the replica since just before it applied that entry
	recent  time.Duration // the greatest age of the replica since the last call of clockLag
}

type commitNote struct {
	at        time.Time
	committed uint64
	contact   time.Duration // freshness.contact when the pulse arrived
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

	h.contact += min(time.Since(h.noted), 2*Every)
	h.noted = time.Now()
	h.waiting = append(h.waiting, commitNote{at, committed, h.contact})
}

// staleness returns how old the replica is at most, or false if it has not caught up
// with any pulse.
func (h *freshness) staleness(applied uint64) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.advance(applied); h.reached.IsZero() {
		return 0, false
	}
	return h.age(), true
}

// backlog returns for how long pulses have announced an entry that the replica lacks. It is 0 after 2 s without a pulse.
func (h *freshness) backlog(applied uint64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.advance(applied); len(h.waiting) == 0 || time.Since(h.noted) > 20*Every {
		return 0
	}
	return h.contact - h.waiting[0].contact
}

// clockLag returns the greatest age that the replica has had since just before it applied the registry's newest
// entry, whose index is timed. Raft's own entries, such as a promotion, carry no time, so they do not reset the
// result. The caller must read applied before timed.
func (h *freshness) clockLag(applied, timed uint64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advance(applied)

	if timed > h.timed {
		h.timed, h.oldest = timed, h.recent
	}
	if applied == h.applied { // a caller with an outdated index must leave recent for the next entry
		h.recent = 0
	}
	return h.oldest
}

// advance drops the notes that are applied. The caller holds mu.
func (h *freshness) advance(applied uint64) {
	h.applied, h.recent = max(h.applied, applied), max(h.recent, h.age())
	h.oldest = max(h.oldest, h.recent)

	for len(h.waiting) > 0 && h.waiting[0].committed <= applied {
		if at := h.waiting[0].at; at.After(h.reached) {
			h.reached = at
		}
		h.waiting = h.waiting[1:]
	}
}

func (h *freshness) age() time.Duration {
	if h.reached.IsZero() {
		return unbounded
	}
	return time.Since(h.reached)
}
