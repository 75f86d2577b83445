package command

import (
	"os"
	"os/signal"
)

// DiscardSignal keeps a signal from ending the process until restore is called. Unlike
// signal.Ignore, it does not affect child processes.
func DiscardSignal(s os.Signal) (restore func()) {
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, s)
	return func() { signal.Stop(discarded) }
}
