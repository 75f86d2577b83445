//go:build !unix

package lease

import (
	"os"
	"syscall"
)

// forwardedSignals are the signals that rollcall run passes on to its command.
var forwardedSignals = []os.Signal{os.Interrupt}

// inForeground returns true: a console signals all processes that are attached to it, and
// no other signal arrives here.
func inForeground() bool { return true }

func signalName(s syscall.Signal) string { return s.String() }

func reapUntil(int) (status syscall.WaitStatus, reaped bool) { return status, false }
