//go:build unix

package inherited

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// duplicate refuses the process's own descriptors, such as those of its databases: Go opens them
// all with close-on-exec, which no inherited one can have.
func duplicate(fd, flag int) (int, error) {
	if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
		return 0, fmt.Errorf("descriptor %d was not passed to this process", fd)
	}
	status, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return 0, err
	}
	if flag&os.O_WRONLY != 0 && status&unix.O_ACCMODE == unix.O_RDONLY {
		return 0, fmt.Errorf("descriptor %d is not open for writing", fd)
	}
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
}
