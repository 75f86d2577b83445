// Package rtt keeps the round-trip times that the holders of leases report to this node.
package rtt

import (
	"math"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// MaxHints bounds the number of leases whose round-trip times this node keeps, in
	// some 100 bytes each. Beyond it, a new lease replaces one of a namespace that has many.
	MaxHints = 100_000
	// rttCandidates is how many arbitrary leases are considered for that.
	rttCandidates = 8
	// rttSamples is the number of round trips over which a summary is computed.
	rttSamples = 16
)

// Hints keeps the last round-trip times that clients reported to this node, by epoch.
// They are not replicated, and are lost on restart. The times of a lease that ended through
// another node stay until the room is needed; epochs are never reused, so nobody sees them.
type Hints struct {
	most int

	mu     sync.Mutex
	rings  map[uint64]*sampleRing
	counts map[string]int // rings by namespace
}

// sampleRing holds the last samples of one lease, in milliseconds.
type sampleRing struct {
	samples [rttSamples]float32
	n       int // ever added
	ns      string
}

// New returns hints for at most so many leases.
func New(most int) *Hints {
	return &Hints{most: most, rings: make(map[uint64]*sampleRing), counts: make(map[string]int)}
}

// Add records a round trip in milliseconds.
func (h *Hints) Add(ns string, epoch uint64, ms float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ring := h.rings[epoch]
	if ring == nil {
		if ring = h.room(ns); ring == nil {
			return
		}
		*ring = sampleRing{ns: ns}
		h.counts[ns]++
		h.rings[epoch] = ring
	}
	ring.samples[ring.n%rttSamples] = float32(ms)
	ring.n++
}

// room returns a ring for a lease of a namespace. At the limit it takes the ring of another
// lease, but never from a namespace that has fewer; it returns nil if it finds none.
func (h *Hints) room(ns string) *sampleRing {
	if len(h.rings) < h.most {
		return new(sampleRing)
	}
	var victim uint64
	largest, seen := -1, 0
	for epoch, ring := range h.rings {
		if n := h.counts[ring.ns]; n > largest {
			victim, largest = epoch, n
		}
		if seen++; seen == rttCandidates || 2*largest > h.most {
			break
		}
	}
	if largest < h.counts[ns] {
		return nil
	}
	return h.remove(victim)
}

// Forget removes the samples of a lease that has ended.
func (h *Hints) Forget(epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.remove(epoch)
}

// remove removes and returns the ring of an epoch, or nil. The caller holds mu.
func (h *Hints) remove(epoch uint64) *sampleRing {
	ring := h.rings[epoch]
	if ring != nil {
		delete(h.rings, epoch)
		if h.counts[ring.ns]--; h.counts[ring.ns] == 0 {
			delete(h.counts, ring.ns)
		}
	}
	return ring
}

// Of returns the summary for an epoch, or nil.
func (h *Hints) Of(epoch uint64) *wire.RTT {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ring := h.rings[epoch]; ring != nil {
		return ring.summary()
	}
	return nil
}

// summary returns the mean, the 95th percentile (nearest rank) and the jitter,
// which is the mean difference of one sample from the one before it.
func (r *sampleRing) summary() *wire.RTT {
	kept := min(r.n, rttSamples)
	var sum, steps float64
	ordered := make([]float64, kept)
	for i := range kept {
		ordered[i] = float64(r.samples[(r.n-kept+i)%rttSamples])
		sum += ordered[i]
		if i > 0 {
			steps += math.Abs(ordered[i] - ordered[i-1])
		}
	}
	slices.Sort(ordered)
	return &wire.RTT{
		Mean:   micro(sum / float64(kept)),
		P95:    micro(ordered[(kept*95+99)/100-1]),
		Jitter: micro(steps / float64(max(1, kept-1))),
	}
}

// micro rounds milliseconds to microseconds.
func micro(ms float64) float64 { return math.Round(ms*1000) / 1000 }
