// Package memory divides the memory of a node among its parts.
package memory

// Limit is how many bytes the process of a node may use in all. Zero is no limit, and then each of
// its shares is zero, too.
type Limit uint64

// FromSoftLimit returns the Limit whose [Limit.ForRuntime] is soft.
func FromSoftLimit(soft uint64) Limit { return Limit(soft / 3 * 4) }

// ForRuntime returns the soft limit of Go's runtime. The last quarter is for the mapped pages of
// state.db and for socket buffers, which a cgroup counts and Go does not.
func (l Limit) ForRuntime() uint64 { return uint64(l) / 4 * 3 }

// ForState returns the live heap that the replicated state may have.
func (l Limit) ForState() uint64 { return uint64(l) / 5 * 2 }

// InFlight returns the bytes that all requests and responses in flight may take.
func (l Limit) InFlight() uint64 { return uint64(l) / 8 }
