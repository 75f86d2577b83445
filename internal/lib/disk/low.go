package disk

// IsLow reports whether an operator should hear of a disk: less than a tenth of it is free, and less than 2 GiB.
func IsLow(free, size uint64) bool { return free < min(size/10, 2<<30) }
