//go:build !linux && !darwin

package raftstore

import "errors"

// freeSpace does not know the free space on this system, so callers skip their checks.
func freeSpace(string) (free, size uint64, err error) { return 0, 0, errors.ErrUnsupported }
