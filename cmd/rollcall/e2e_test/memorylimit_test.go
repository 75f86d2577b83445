//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// startWithin starts the node with that much memory, in bytes: Go's collector
// works to stay within three quarters of it, and the kernel kills the process
// that takes more, its file pages included. Where the machine has no control
// groups of memory, or this is not root, nobody is killed.
func (p *process) startWithin(memory int) {
	p.t.Helper()
	p.env = append(p.env, fmt.Sprintf("GOMEMLIMIT=%d", memory/4*3))
	group, err := newMemoryGroup(p.t, p.id, memory)
	switch {
	case err == nil:
	case testenv.CI():
		p.t.Fatalf("needs control groups of memory: %v", err)
	default:
		p.t.Logf("nobody kills %s beyond %d MiB, without control groups of memory: %v", p.id, memory>>20, err)
	}
	p.start()
	if err != nil {
		return
	}
	p.t.Cleanup(p.kill) // before the group goes
	if err := writeGroup(group, "cgroup.procs", p.cmd.Process.Pid); err != nil {
		p.t.Fatal(err)
	}
}

// newMemoryGroup makes a control group of the version that this machine has, and
// removes it when the test has ended.
func newMemoryGroup(t *testing.T, name string, memory int) (dir string, err error) {
	t.Helper()
	for root, limit := range map[string]string{
		"/sys/fs/cgroup":        "memory.max",            // version 2
		"/sys/fs/cgroup/memory": "memory.limit_in_bytes", // version 1
	} {
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil {
			continue
		}
		dir = filepath.Join(root, fmt.Sprintf("rollcall-e2e-%d-%s", os.Getpid(), name))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return "", err
		}
		t.Cleanup(func() {
			eventually(t, time.Second, "the control group is empty", func() bool { return os.Remove(dir) == nil })
		})
		return dir, writeGroup(dir, limit, memory)
	}
	return "", errors.ErrUnsupported
}

func writeGroup(dir, file string, n int) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(n)), 0o600)
}
