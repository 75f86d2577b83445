//go:build linux || darwin

package fdlimit

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// checkReserve returns EMFILE if only reserved descriptors are free. The kernel always hands
// out the lowest free number, so one duplicate shows that, and no connection has to be
// counted. Other errors are left for Accept to find.
func checkReserve(l net.Listener) (exhausted error) {
	socket, ok := l.(syscall.Conn)
	var limit unix.Rlimit
	if !ok || unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	_ = raw.Control(func(fd uintptr) {
		lowest, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return
		}
		_ = unix.Close(lowest)
		if uint64(lowest) >= limit.Cur-min(maxReserved, limit.Cur/4) {
			exhausted = syscall.EMFILE
		}
	})
	return exhausted
}

// IsBelow reports whether the process may open fewer than n files.
func IsBelow(n int) bool {
	var limit syscall.Rlimit
	return syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil && limit.Cur < uint64(n)
}
