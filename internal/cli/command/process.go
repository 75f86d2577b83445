package command

import (
	"errors"
	"os"
	"os/signal"
	"runtime"
)

// SyncDirectory syncs a directory, so that a renamed file keeps its name after a
// power failure. Systems that cannot do that are no error.
func SyncDirectory(path string) error {
	if runtime.GOOS == "windows" { // it denies the sync of a read-only handle
		return nil
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// DiscardSignal keeps a signal from ending the process until restore is called. Unlike
// signal.Ignore, it does not affect child processes.
func DiscardSignal(s os.Signal) (restore func()) {
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, s)
	return func() { signal.Stop(discarded) }
}
