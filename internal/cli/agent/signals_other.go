//go:build !unix

package agent

import "os"

// restartSignals is empty, since this system has no signals for a program's own use.
var restartSignals []os.Signal
