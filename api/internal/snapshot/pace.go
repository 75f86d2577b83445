package snapshot

import (
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/time/rate"
)

// A shared part costs nothing to read, but copying it to a socket does. If a thousand goroutines
// were ready to do so, each step of a commit would wait behind them all. So large parts leave at a
// rate that takes a small share of the CPUs. Unlike turns at writing, a rate does not let slow
// clients delay the others.
const (
	largePart   = 64 << 10 // bytes; smaller parts never wait
	bytesPerCPU = 64 << 20 // per second
	burstBytes  = 8 << 20  // leave at once after a pause: about 20,000 leases
	// maxPause is well below the time after which clients give up on a silent node. If more
	// watches start than the rate serves in that time, it is exceeded.
	maxPause = 3 * time.Second
)

func newPace() *rate.Limiter {
	return rate.NewLimiter(rate.Limit(bytesPerCPU*runtime.GOMAXPROCS(0)), burstBytes)
}

// awaitPace waits until a part of about that size may be sent, or the server closes. It is called
// before the part is read, so that waiting takes no memory.
func (s *Reader) awaitPace(size int) {
	if size < largePart {
		return
	}
	slot := s.pace.ReserveN(time.Now(), min(size, burstBytes))
	pause := slot.Delay()
	if pause > maxPause {
		slot.Cancel()
		pause = maxPause - rand.N(maxPause/2)
	}
	if pause > 0 {
		select {
		case <-time.After(pause):
		case <-s.Watches.Done:
		}
	}
}
