//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestNodeTakesItsMemoryLimitFromTheCgroup(t *testing.T) {
	t.Parallel()
	const memory = 512 << 20
	for name, c := range map[string]struct {
		inChild bool // the limit is on the parent, as on a slice of systemd or a pod
		env     []string
		want    float64
	}{
		"own":        {want: memory / 4 * 3},
		"parent":     {inChild: true, want: memory / 4 * 3},
		"GOMEMLIMIT": {env: []string{"GOMEMLIMIT=100MiB"}, want: 100 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			group, err := newMemoryGroup(t, name, memory)
			if err == nil && c.inChild {
				group = filepath.Join(group, "child")
				err = makeGroup(t, group)
			}
			if err != nil {
				testenv.Missing(t, "control groups of memory: %v", err)
			}
			nodes := newCluster(t, 1, 1)
			p := nodes[0]
			p.env = append([]string{"GOMEMLIMIT="}, c.env...)
			p.startIn(group)
			nodes.awaitReady(t, 30*time.Second)
			page := download(t, p.endpoint()+wire.PathMetrics)
			if want := "\ngo_gc_gomemlimit_bytes " + strconv.FormatFloat(c.want, 'g', -1, 64) + "\n"; !strings.Contains(page, want) {
				t.Errorf("the metrics lack %q", want)
			}
			if n := strings.Count(p.log(), "the memory limit comes from"); n != 1 {
				t.Errorf("%d lines of the log name the limit, want 1", n)
			}
		})
	}
}

// startWithin starts the node with that much memory, in bytes: Go's collector
// works to stay within three quarters of it, and the kernel kills the process
// that takes more, its file pages included. Where the machine has no control
// groups of memory, or this is not root, nobody is killed, and a subtest reports that.
func (p *process) startWithin(memory int) {
	p.t.Helper()
	group, err := newMemoryGroup(p.t, p.id, memory)
	if err == nil {
		p.startIn(group)
		return
	}
	p.t.Run("memory limit of "+p.id, func(t *testing.T) { testenv.Missing(t, "control groups of memory: %v", err) })
	p.env = append(p.env, fmt.Sprintf("GOMEMLIMIT=%d", memory/4*3))
	p.start()
}

// startIn starts the node inside a control group. It reads its limit at once, so a shell
// joins the group first.
func (p *process) startIn(group string) {
	p.t.Helper()
	launch := p.child.Launch // of a disk that hosts the node
	if launch == nil {
		launch = (*exec.Cmd).Start
	}

	p.child.Launch = func(cmd *exec.Cmd) error {
		cmd.Args = append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(group, "cgroup.procs"), cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
		return launch(cmd)
	}
	p.t.Cleanup(p.kill) // before the group goes
	p.start()
}

// newMemoryGroup makes a control group of the version that this machine has, and
// removes it when the test has ended.
func newMemoryGroup(t *testing.T, name string, memory int) (dir string, err error) {
	t.Helper()
	for root, limit := range map[string]string{
		"/sys/fs/cgroup": "memory.max",            // version 2
		ownMemoryGroup(): "memory.limit_in_bytes", // version 1
	} {
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil {
			continue
		}
		dir = filepath.Join(root, fmt.Sprintf("rollcall-e2e-%d-%s", os.Getpid(), name))
		if err := makeGroup(t, dir); err != nil {
			return "", err
		}
		return dir, os.WriteFile(filepath.Join(dir, limit), []byte(strconv.Itoa(memory)), 0o600)
	}
	return "", errors.ErrUnsupported
}

// ownMemoryGroup returns the directory of this process's group in version 1, below which a child stays
// within the limits of the test. In version 2, a group with processes cannot have limited children.
func ownMemoryGroup() string {
	const mount = "/sys/fs/cgroup/memory"
	groups, _ := os.ReadFile("/proc/self/cgroup")
	_, rest, _ := strings.Cut(string(groups), ":memory:")
	own, _, _ := strings.Cut(rest, "\n")

	dir := filepath.Join(mount, own)
	if _, err := os.Stat(dir); err != nil { // a container has its own group at the mount
		return mount
	}
	return dir
}

func makeGroup(t *testing.T, dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	t.Cleanup(func() {
		eventually(t, patience, "the control group is empty", func() bool { return os.Remove(dir) == nil })
	})
	return nil
}
