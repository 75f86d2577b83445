//go:build unix

package driver

import (
	"time"

	"golang.org/x/sys/unix"
)

// OwnCPUTime returns the CPU time that this process has used, in user and
// system mode. It is -1 if the system does not report it.
func OwnCPUTime() time.Duration {
	var r unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &r) != nil {
		return -1
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
