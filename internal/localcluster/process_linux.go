package localcluster

import "syscall"

// childAttributes makes the child die with this program. The child gets its own process
// group, so that Ctrl-C reaches only this program, which then ends its children in order.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
