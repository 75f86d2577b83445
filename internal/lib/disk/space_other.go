//go:build !linux && !darwin

package disk

import "errors"

// Space is implemented for Linux and macOS only.
func Space(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }
