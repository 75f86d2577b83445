//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// Host is a network namespace with one address, and the process that runs in it. Its
// directory and log stay when the process is restarted.
type Host struct {
	*localcluster.Process
	Addr string // IPv4 address
	Dir  string // for the data and the log of the process

	number    int
	namespace *netNamespace
	relay     *relay
	cpuGroup  *cpuGroup
}

// launch starts a command in the host's namespace and control group.
func (h *Host) launch(cmd *exec.Cmd) error {
	if err := h.namespace.enter(); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	return h.cpuGroup.addProcess(cmd.Process.Pid)
}

// Pause sends SIGSTOP.
func (h *Host) Pause() { h.Signal(syscall.SIGSTOP) }

// Resume undoes Pause.
func (h *Host) Resume() { h.Signal(syscall.SIGCONT) }

// LimitProcessor gives the host's processes a share of one processor. In every 100 ms
// they run until their share is used up.
func (h *Host) LimitProcessor(share float64) (Undo, error) { return h.cpuGroup.limit(share) }

// LimitFiles lets the process open only a few more files than it has open now. A
// process that is started later has no such limit.
func (h *Host) LimitFiles(more int) (Undo, error) {
	pid := h.PID()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return nil, err
	}
	var old unix.Rlimit
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old); err != nil {
		return nil, fmt.Errorf("limit open files: %w", err)
	}
	tight := unix.Rlimit{Cur: uint64(len(open) + more), Max: old.Max}
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, &tight, nil); err != nil {
		return nil, fmt.Errorf("limit open files: %w", err)
	}
	return func() error {
		if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, &old, nil); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("limit open files: %w", err)
		}
		return nil
	}, nil
}
