// Package memory divides the memory of a node among its parts.
//
// Of a limit, the replicated state gets 45 %, and requests in flight up to 20 %. The garbage between
// two collections has the rest of [Limit.ForRuntime].
package memory

// Limit is how many bytes the process of a node may use in all. Zero is no limit.
type Limit uint64

// The limits from which buffers have their full size.
const (
	fullBuffersFrom  = 4 << 30 // together they hold about 750 MB of heap during an overload
	fullRenewalsFrom = 1 << 30
)

// minBuffer is the size in bytes below which Buffer does not go.
const minBuffer = 1 << 20

// FromSoftLimit returns the Limit whose [Limit.ForRuntime] is soft.
func FromSoftLimit(soft uint64) Limit { return Limit(soft / 3 * 4) }

// ForRuntime returns the soft limit of Go's runtime, or 0 for none. The last quarter is for the
// mapped pages of state.db and for socket buffers, which a cgroup counts and Go does not.
func (l Limit) ForRuntime() uint64 { return uint64(l) / 4 * 3 }

// ForState returns the live heap that the replicated state may have, or 0 for any.
func (l Limit) ForState() uint64 { return uint64(l) / 20 * 9 }

// ForTwoStates returns the live heap up to which a node loads the records of a second state beside
// its own, or 0 for any. The indexes of those records come on top.
func (l Limit) ForTwoStates() uint64 { return uint64(l) / 5 * 3 }

// ForTransaction returns the heap that one write to state.db may take, or 0 for any.
func (l Limit) ForTransaction() uint64 { return uint64(l) / 8 }

// Buffer returns the size in bytes of a queue, a cache or a budget that has the size full on a node
// with plenty of memory. The caller ensures that its largest item still fits.
func (l Limit) Buffer(full int) int {
	return max(l.scale(full, fullBuffersFrom), min(full, minBuffer))
}

// Renewals is Buffer for a queue of renewals, in any unit. Those are refused last, so their queues
// shrink only on a small node, and at most to a quarter.
func (l Limit) Renewals(full int) int {
	return max(l.scale(full, fullRenewalsFrom), full/4)
}

func (l Limit) scale(full int, fullFrom Limit) int {
	if l == 0 || l >= fullFrom {
		return full
	}
	return int(uint64(full) * uint64(l) / uint64(fullFrom))
}
