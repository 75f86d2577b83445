package space

import (
	"runtime/metrics"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/steady"
	"github.com/rollcall/rollcall/internal/memory"
)

// Heap is the result of the latest garbage collection.
type Heap struct {
	Cycle uint64 // its number
	Live  uint64 // bytes
}

// ReadHeap returns the Heap of this process.
func ReadHeap() Heap {
	samples := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return Heap{Cycle: samples[0].Value.Uint64(), Live: samples[1].Value.Uint64()}
}

// memoryMeter derives the budget of this node's memory. Memory outside the state, such as that of
// connections, lowers it as other files lower that of a disk. That also corrects a wrong estimate.
type memoryMeter struct {
	limit memory.Limit
	read  func() Heap

	mu     sync.Mutex
	cycle  uint64
	others [3]uint64 // the heap outside the state after the last collections; the lowest counts
	state  uint64    // the estimate at the last call of note
	steady steady.Capacity
}

// note compares the estimate of the state with the heap, if a collection has run since the last call.
func (m *memoryMeter) note(estimate uint64) {
	if m.limit == 0 {
		return
	}
	heap := m.read()

	m.mu.Lock()
	defer m.mu.Unlock()

	if heap.Cycle != m.cycle {
		m.cycle = heap.Cycle
		copy(m.others[1:], m.others[:])
		m.others[0] = subOrZero(heap.Live, max(estimate, m.state))
	}
	m.state = estimate
	m.steady.Note(time.Now(), capacityWithin(m.stateLimit()), capacityWithin(m.limit.ForState()))
}

// stateLimit returns the heap that the state may have beside the other memory. The live heap must leave a
// fifth of the runtime's limit for garbage. The state always gets a quarter of its share, so
// that many connections do not keep their own few leases out.
func (m *memoryMeter) stateLimit() uint64 {
	left := subOrZero(m.limit.ForRuntime()/5*4, slices.Min(m.others[:]))
	return min(m.limit.ForState(), max(left, m.limit.ForState()/4))
}

// capacityWithin returns the capacity for mail, which leaves a fifth of a limit to leases.
func capacityWithin(limit uint64) uint64 { return limit / 5 * 4 }

// budget returns nil if the memory has no limit.
func (m *memoryMeter) budget() *budget {
	if m.limit == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()

	const allowanceShare = 64
	limit := m.stateLimit()
	return &budget{
		Limit:          limit,
		Capacity:       capacityWithin(limit),
		SteadyCapacity: m.steady.Load(),
		Allowance:      m.limit.ForState() / allowanceShare,
		Size:           uint64(m.limit),
		Other:          slices.Min(m.others[:]),
	}
}
