//go:build unix

package disk

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// Lock locks a directory exclusively, or returns ErrLocked. The lock ends with this process, or
// when it is closed.
func Lock(dir string) (io.Closer, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return d, nil
	}
	d.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, ErrLocked
	}
	return nil, err
}
