//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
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

// cgroups is the directory of the processor control groups, version 1.
const cgroups = "/sys/fs/cgroup/cpu"

// period is the length of a quota's period in microseconds.
const period = 100_000

// cpuGroup is the control group of a host's processes. It limits them only between
// LimitProcessor and its undoing.
type cpuGroup struct{ dir string } // "" if the machine has no such control groups

// newCPUGroup makes a control group for a host, below one for the whole lab. That one
// has the name of the lab's directory, so that removeLeftovers finds it.
func newCPUGroup(dir, name string) (*cpuGroup, error) {
	if _, err := os.Stat(filepath.Join(cgroups, "cpu.cfs_quota_us")); errors.Is(err, os.ErrNotExist) {
		return new(cpuGroup), nil
	}
	c := &cpuGroup{dir: filepath.Join(cgroups, filepath.Base(filepath.Dir(dir)), name)}
	return c, os.MkdirAll(c.dir, 0o755)
}

func (c *cpuGroup) addProcess(pid int) error {
	if c.dir == "" {
		return nil
	}
	return c.write("cgroup.procs", pid)
}

func (c *cpuGroup) write(file string, value int) error {
	if err := os.WriteFile(filepath.Join(c.dir, file), []byte(strconv.Itoa(value)), 0o600); err != nil {
		return fmt.Errorf("control group: %w", err)
	}
	return nil
}

// LimitProcessor gives the host's processes a share of one processor. In every 100 ms
// they run until their share is used up.
func (h *Host) LimitProcessor(share float64) (Undo, error) {
	if h.cpuGroup.dir == "" {
		return nil, fmt.Errorf("control groups for processors: %w", ErrMissing)
	}
	if err := h.cpuGroup.write("cpu.cfs_quota_us", int(share*period)); err != nil {
		return nil, err
	}
	return func() error { return h.cpuGroup.write("cpu.cfs_quota_us", -1) }, nil
}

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
