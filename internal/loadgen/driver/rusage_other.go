//go:build !unix

package driver

import "time"

// OwnCPUTime returns -1, because this system does not report it.
func OwnCPUTime() time.Duration { return -1 }
