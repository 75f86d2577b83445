package command

import (
	"os/exec"
	"runtime"
	"syscall"
)

// EndChildWithParent lets the kernel send SIGTERM to the child when this process
// is killed, because then nobody renews the child's lease. The kernel watches the
// thread that starts the child (prctl(2), PR_SET_PDEATHSIG), so the goroutine stays
// on its thread until release is called.
func EndChildWithParent(child *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	return runtime.UnlockOSThread
}
