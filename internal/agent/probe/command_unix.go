//go:build unix

package probe

import (
	"os"
	"syscall"
)

func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func killGroup(leader *os.Process) error { return syscall.Kill(-leader.Pid, syscall.SIGKILL) }

// reapGroup collects the orphans of a killed group, which become children of an agent that is PID 1.
func reapGroup(leader *os.Process) {
	for {
		if _, err := syscall.Wait4(-leader.Pid, nil, 0, nil); err != nil && err != syscall.EINTR {
			return
		}
	}
}
