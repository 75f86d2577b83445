package journal

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// syncData leaves out the time of the last change, which would cost another write.
func syncData(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if !errors.Is(err, syscall.EINTR) {
			return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}
