//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// terminal is the controlling terminal. Without one, fd is negative and every ioctl fails.
type terminal struct {
	fd  int
	job int // the holder's process group
}

func openTerminal(job int) *terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		fd = -1
	}
	return &terminal{fd, job}
}

func (t *terminal) close() { unix.Close(t.fd) }

// foreground returns the process group that may read the terminal, or -1.
func (t *terminal) foreground() int {
	group, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	// The kernel writes 32 bits, which are the upper half of an int on some big-endian CPUs.
	return int(int32(group) | int32(int64(group)>>32))
}

func (t *terminal) belongsTo(group int) bool { return t.foreground() == group }

// giveTo moves a group to the foreground. It leaves SIGTTOU ignored, without which a process
// in the background cannot do that.
func (t *terminal) giveTo(group int) {
	signal.Ignore(syscall.SIGTTOU)
	_ = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group) // the group or the terminal may be gone
}

// restore returns the terminal to the job if the command, or a group that has ended with it,
// has the terminal. It reports whether that was so.
func (t *terminal) restore(command int) bool {
	group := t.foreground()
	if group <= 1 || group == t.job || group != command && !isEmpty(group) {
		return false
	}
	t.giveTo(t.job)
	return true
}

// saveModes returns a function that sets the terminal's modes to the present ones. In the
// background it saves nothing, because the modes are those of another program.
func (t *terminal) saveModes() (reset func()) {
	modes, err := term.GetState(t.fd)
	if err != nil || !t.belongsTo(t.job) {
		return func() {}
	}
	return func() { _ = term.Restore(t.fd, modes) } // the terminal may be gone
}

// InterruptBy returns the Interrupt for a signal that this process has received.
func InterruptBy(s os.Signal) Interrupt {
	tty := openTerminal(ownGroup())
	defer tty.close()
	return Interrupt{typed: s == syscall.SIGINT && tty.belongsTo(tty.job)}
}

// Raise ends this process by SIGINT, unless i is the zero value. A shell leaves a script or a
// loop at Ctrl-C only if it got the signal and its child died of it; exit code 130 is not enough.
func (i Interrupt) Raise() {
	target := os.Getpid()
	if !i.typed || target == 1 { // PID 1 cannot die of its own signal
		return
	}
	if i.missed {
		target = 0
	}
	signal.Reset(syscall.SIGINT)
	_ = syscall.Kill(target, syscall.SIGINT)
	time.Sleep(time.Second) // another thread may take the signal
}

func ownGroup() int {
	group, _ := unix.Getpgid(0) // it cannot fail for the calling process
	return group
}
