package core

// Footprint estimates the bytes that records take in state.db and in the live heap of a node. It
// differs between versions, so applying an entry must not depend on it.
type Footprint struct{ Disk, Memory uint64 }

// Plus returns the sum of f and others.
func (f Footprint) Plus(others ...Footprint) Footprint {
	for _, o := range others {
		f.Disk += o.Disk
		f.Memory += o.Memory
	}
	return f
}

// Times returns the footprint of n records that take f each.
func (f Footprint) Times(n int) Footprint {
	return Footprint{Disk: f.Disk * uint64(n), Memory: f.Memory * uint64(n)}
}

// Text returns the footprint of strings of that total length. The allocator rounds each up by an eighth at most.
func Text(bytes int) Footprint {
	return Footprint{Disk: uint64(bytes), Memory: uint64(bytes + bytes/8)}
}
