package state

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	probeGap   = time.Second / (2 * MaxProbeRate) // the least mean time between the starts of two probes
	probeBurst = 16                               // probes that may start at once
	burstGaps  = (probeBurst - 1) * probeGap      // the credit that allows such a burst
)

// pacer limits the rate of probes, also when all are due at once or checks are replaced quickly. A
// probe's timeout begins after the wait.
type pacer struct {
	epoch time.Time
	turn  chan struct{} // has a token while somebody owns next
	next  time.Time
}

// align moves the end of a wait to the nearest tick that checks of such an interval share. Waking
// the process costs more CPU than a probe does, so probes run in small groups.
func (p *pacer) align(wait, interval time.Duration) time.Duration {
	tick := time.Second
	if interval < 5*time.Second {
		tick /= 10
	}
	now := time.Since(p.epoch)
	return (now + min(wait, 1<<62)).Round(tick) - now // the sum must not overflow
}

// wait returns true when a probe may start, and false if ctx ends first.
func (p *pacer) wait(ctx context.Context) bool {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return false
	}

	// It waits until a whole burst may start, so that the process wakes once for all of them.
	if wait := time.Until(p.next); wait > 0 && !backoff.Sleep(ctx, wait+burstGaps) {
		return false
	}

	if earliest := time.Now().Add(-burstGaps); p.next.Before(earliest) {
		p.next = earliest
	}
	p.next = p.next.Add(probeGap)
	return true
}
