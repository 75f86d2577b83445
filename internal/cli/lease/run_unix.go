//go:build unix

package lease

import (
	"cmp"
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// forwardedSignals are the signals that rollcall run passes on to its command.
var forwardedSignals = []os.Signal{
	os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2,
}

// inForeground reports whether this process, and so its child, belongs to the foreground
// of its controlling terminal.
func inForeground() bool {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer terminal.Close()
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// signalName returns a name such as SIGKILL.
func signalName(s syscall.Signal) string { return cmp.Or(unix.SignalName(s), "unnamed") }

// reapUntil reaps all children until pid has ended, if this process is PID 1.
func reapUntil(pid int) (status syscall.WaitStatus, reaped bool) {
	for os.Getpid() == 1 {
		if ended, err := syscall.Wait4(-1, &status, 0, nil); ended == pid || err != nil && !errors.Is(err, syscall.EINTR) {
			return status, ended == pid
		}
	}
	return status, false
}
