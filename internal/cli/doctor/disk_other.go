//go:build !linux && !darwin

package doctor

import "errors"

// diskSpace is implemented for Linux and macOS only.
func diskSpace(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }
