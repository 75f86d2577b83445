//go:build !linux

package bootclock

import "time"

// sinceBoot returns the time of the wall clock, because Go's monotonic clock stands still
// while macOS and the BSDs sleep. If the wall clock is set forward, a lease seems to have
// run out until its next heartbeat, which is then sent at once. If it is set back, nothing
// changes, because clock uses the greater result of its two clocks.
func sinceBoot() time.Duration { return time.Duration(time.Now().UnixNano()) }
