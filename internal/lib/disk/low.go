package disk

// IsLow reports whether a disk needs a warning: less than a tenth of it is free, and less than 2 GiB.
func IsLow(free, size uint64) bool { return free < min(size/10, 2<<30) }
