//go:build !unix

package disk

import (
	"io"
	"strings"
)

// Lock does nothing on this system.
func Lock(string) (io.Closer, error) { return io.NopCloser(strings.NewReader("")), nil }
