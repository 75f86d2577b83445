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
		return lock{d}, nil
	}
	d.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, ErrLocked
	}
	return nil, err
}

type lock struct{ dir *os.File }

// Close unlocks explicitly, because a child process shares the lock between its fork and its exec.
func (l lock) Close() error {
	return errors.Join(syscall.Flock(int(l.dir.Fd()), syscall.LOCK_UN), l.dir.Close())
}
