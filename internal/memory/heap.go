package memory

import "runtime/metrics"

// Heap returns the size of the objects on the heap of this process, including garbage.
func Heap() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
