//go:build unix

package agent

import (
	"os"
	"syscall"
)

// restartSignals end the agent without a leave.
var restartSignals = []os.Signal{syscall.SIGUSR2}
