//go:build unix && !linux

package supervise

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

const clockID = unix.CLOCK_MONOTONIC

// adoptChildren does nothing: init reaps the command's orphans.
func adoptChildren(*syscall.SysProcAttr) {}

// killOnExit does nothing: the holder kills the group if the watchdog dies.
func killOnExit(int) {}

// signalStrays finds none: only the command's group is supervised.
func signalStrays(int, syscall.Signal) bool { return false }

// RunsUnder reports whether this process, a descendant of the holder with that pid, is still in
// the holder's session.
func RunsUnder(holder int) bool {
	own, _ := unix.Getsid(0) // it cannot fail for the calling process
	session, err := unix.Getsid(holder)
	return err == nil && session == own
}

// stopSelf suspends this process, and returns when it runs again. It does nothing in the group
// of the session leader, which no shell would resume.
func stopSelf(syscall.Signal) {
	if session, err := unix.Getsid(0); err != nil || session == ownGroup() {
		return
	}
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	<-resumed
}
