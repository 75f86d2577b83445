//go:build linux

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// Host is a network namespace with one address, and the process that runs in it. Its
// directory and log stay when the process is restarted.
type Host struct {
	*localcluster.Process
	Addr string // IPv4 address
	Dir  string // for the data and the log of the process

	number    int
	namespace *netNamespace
	device    *os.File // the TUN device, through which delayed packets go
	delay     atomic.Pointer[Delay]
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

// Pause stops the host's process, but not its children, and waits until it has stopped.
func (h *Host) Pause() {
	if pid := h.PID(); pid != 0 {
		stopProcess(pid)
	}
}

// Resume undoes Pause.
func (h *Host) Resume() { h.Signal(syscall.SIGCONT) }

// Freeze stops every process on the host, as pausing a virtual machine does.
func (h *Host) Freeze() Undo {
	var stopped []int
	for more := true; more; { // a process may fork before it stops
		more = false
		for _, pid := range h.PIDs() {
			if !slices.Contains(stopped, pid) {
				stopProcess(pid)
				stopped, more = append(stopped, pid), true
			}
		}
	}
	return func() error {
		for _, pid := range stopped {
			_ = unix.Kill(pid, unix.SIGCONT) // fails if the process has exited
		}
		return nil
	}
}

// PIDs returns the IDs of all processes on the host in ascending order, without zombies.
func (h *Host) PIDs() (pids []int) {
	own, _ := h.namespace.file.Stat()
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() { // this program's main thread may have entered the namespace
			continue
		}
		if namespace, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && os.SameFile(own, namespace) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// stopProcess sends SIGSTOP and waits until it has taken effect: the other threads of a
// process keep running until the thread that receives the signal is scheduled.
func stopProcess(pid int) {
	for unix.Kill(pid, unix.SIGSTOP) == nil && hasRunnableThread(pid) {
		time.Sleep(time.Millisecond)
	}
}

// hasRunnableThread reports whether a thread is running or in an interruptible sleep. A
// thread in an uninterruptible sleep stops before it returns from the kernel.
func hasRunnableThread(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	return slices.ContainsFunc(threads, func(path string) bool {
		status, _ := os.ReadFile(path)
		return bytes.Contains(status, []byte("\nState:\tR")) || bytes.Contains(status, []byte("\nState:\tS"))
	})
}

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
