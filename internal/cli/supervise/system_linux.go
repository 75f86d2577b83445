package supervise

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// clockID also counts while the machine sleeps, as the clock of a lease does.
const clockID = unix.CLOCK_BOOTTIME

// adoptChildren makes this process the parent of the command's orphans. In a container, PID 1
// may never reap them, and their zombies would keep the group from becoming empty. It also
// ties the command's life to this process until killOnExit takes over.
func adoptChildren(attr *syscall.SysProcAttr) {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // without it, survivorTimeout applies
	attr.Pdeathsig = syscall.SIGKILL
}

// killOnExit makes the kernel kill a group when this process ends, so that even killing the
// holder and the watchdog together leaves nothing running. When one end of a pipe is closed,
// the kernel signals the owner of the other end (fcntl(2), O_ASYNC). The owner is the group
// itself, not its number, so a later group with the same number is safe.
//
// Errors are ignored: where a sandbox lacks this, the holder still kills the group.
func killOnExit(group int) {
	var ends [2]int
	if unix.Pipe2(ends[:], unix.O_CLOEXEC) != nil {
		return
	}
	for _, fd := range ends { // either may be closed first
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETOWN, -group)
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETSIG, int(unix.SIGKILL))
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_ASYNC)
	}
}

// stopSelf takes the default action of a stop signal, and returns when the process runs again.
// Package os/signal cannot restore that action once the signal has been handled.
func stopSelf(s syscall.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var byDefault, handler sigaction
	if setAction(s, &byDefault, &handler) {
		defer setAction(s, &handler, nil)
	} else {
		s = syscall.SIGSTOP
	}
	_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), s)
}

// sigaction has space for the kernel's struct sigaction. The zero value is SIG_DFL.
type sigaction [8]uint64

func setAction(s syscall.Signal, action, old *sigaction) (ok bool) {
	const maskSize = 8
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(action)), uintptr(unsafe.Pointer(old)), maskSize, 0, 0)
	return errno == 0
}
