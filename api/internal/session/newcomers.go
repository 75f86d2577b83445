package session

import (
	"sync"
	"time"
)

const (
	// A session's first registration waits for up to reconnectStormStep if at least minNewcomers others
	// are about to send theirs. The last of them do not wait, and take the others along.
	reconnectStormStep = 25 * time.Millisecond
	minNewcomers       = 2
	// newcomerPeriod is how long a new session is expected to send a request: the rest of the
	// period in which it opened, and the next one.
	newcomerPeriod = 250 * time.Millisecond
)

// newcomers counts the sessions that have just opened and have not sent a request yet. It forgets those that
// stay silent or close, so they need not report that. The zero value is ready for use.
type newcomers struct {
	mu     sync.Mutex // guards the fields below
	period int64
	counts [2]int // of those that opened in that period, and in the one before
}

// add counts a session, and returns the period to pass to remove. now is a monotonic time.
func (n *newcomers) add(now time.Duration) (period int64) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.advance(now)
	n.counts[0]++
	return n.period
}

// remove stops counting a session, and returns how many others are left.
func (n *newcomers) remove(period int64, now time.Duration) (others int) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.advance(now)
	if age := n.period - period; age < int64(len(n.counts)) {
		n.counts[age]--
	}
	return n.counts[0] + n.counts[1]
}

func (n *newcomers) advance(now time.Duration) {
	switch period := int64(now / newcomerPeriod); {
	case period == n.period+1:
		n.period, n.counts = period, [2]int{0, n.counts[0]}
	case period > n.period:
		n.period, n.counts = period, [2]int{}
	}
}
