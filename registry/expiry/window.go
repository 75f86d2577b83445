package expiry

import "time"

// windowParts is the number of parts of a window.
const windowParts = 20

// window counts events of the recent past. It slides in steps of a twentieth of its length,
// so events are forgotten late by at most one step.
type window struct {
	part   uint64 // length of a part in milliseconds
	newest uint64 // number of the newest part
	counts [windowParts + 1]int
}

func newWindow(length time.Duration) window {
	return window{part: max(1, uint64(length.Milliseconds())/windowParts)}
}

// slide moves the window forward to a time. An earlier time does not move it.
func (w *window) slide(ms uint64) {
	to := ms / w.part
	if to > w.newest+windowParts {
		w.newest = to
		w.counts = [windowParts + 1]int{}
	}
	for w.newest < to {
		w.newest++
		w.counts[w.newest%(windowParts+1)] = 0
	}
}

func (w *window) add(ms uint64) {
	w.slide(ms)
	w.counts[w.newest%(windowParts+1)]++
}

func (w *window) sum(ms uint64) (sum int) {
	w.slide(ms)
	for _, n := range w.counts {
		sum += n
	}
	return sum
}
