//go:build deploy && linux

package packages_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// timeout bounds every command and every wait. Nothing takes nearly as long on an idle machine.
const timeout = 3 * time.Minute

// A machine is a clean Debian that systemd-nspawn has booted, with a network of its own.
type machine struct {
	root   string // its files
	nspawn *localcluster.Process
	init   string // the pid of its systemd
}

// bootMachine installs Debian in a temporary directory, and boots it until the test ends.
func bootMachine(t *testing.T) *machine {
	if os.Geteuid() != 0 {
		t.Fatal("this test needs root")
	}
	for program, pkg := range map[string]string{"mmdebstrap": "mmdebstrap", "systemd-nspawn": "systemd-container", "nsenter": "util-linux"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is not in PATH: apt-get install %s", program, pkg)
		}
	}
	dir := t.TempDir()
	m := &machine{root: filepath.Join(dir, "root"), nspawn: &localcluster.Process{Name: "systemd-nspawn", LogFile: filepath.Join(dir, "console.log")}}
	installDebian(t, m.root)

	// nspawn gets a control group and a /run of its own, and sees only the unified hierarchy.
	const boot = `echo $$ >"$1/cgroup.procs"; mount --bind "$(dirname "$1")" /sys/fs/cgroup; mount -t tmpfs tmpfs /run
		exec systemd-nspawn --directory "$2" --machine debian --private-network --register no --keep-unit --link-journal no --console pipe --boot`
	cgroup := newCgroup(t)
	if err := m.nspawn.Start(exec.Command("unshare", "--mount", "sh", "-ec", boot, "sh", cgroup, m.root)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.nspawn.Stop(timeout) }) // nspawn shuts the machine down
	m.poll(t, func(ctx context.Context) error {
		pids, err := os.ReadFile(filepath.Join(cgroup, "payload/init.scope/cgroup.procs"))
		if err != nil || len(pids) == 0 {
			return fmt.Errorf("systemd has not started: %w", err)
		}
		m.init = strings.Fields(string(pids))[0]
		_, err = m.execute(ctx, "systemctl is-active multi-user.target")
		return err
	})
	return m
}

// installDebian uses the apt sources of the host if that is a Debian, and else the public mirror.
func installDebian(t *testing.T, root string) {
	args := []string{
		"--mount", "mmdebstrap", // its mounts end with it, even if it is killed
		"--variant=essential", "--include=systemd,passwd,procps,man-db,bash-completion,iproute2,rpm", "--dpkgopt=force-unsafe-io",
		"--dpkgopt=path-exclude=/usr/share/locale/*", "--dpkgopt=path-exclude=/usr/share/doc/*",
		"--dpkgopt=path-exclude=/usr/share/man/*", "--dpkgopt=path-include=/usr/share/man/man1", "--dpkgopt=path-include=/usr/share/man/man1/rollcall*",
		"bookworm", root,
	}
	const sources = "/etc/apt/sources.list.d/debian.sources"
	if text, _ := os.ReadFile(sources); strings.Contains(string(text), "bookworm") {
		args = append(args, sources)
	}
	if out, err := exec.CommandContext(t.Context(), "unshare", args...).CombinedOutput(); err != nil {
		t.Fatalf("mmdebstrap: %v\n%s", err, out)
	}
}

// newCgroup creates a control group, which is removed with its children when the test ends.
func newCgroup(t *testing.T) string {
	hierarchy := "/sys/fs/cgroup"
	if _, err := os.Stat(hierarchy + "/unified"); err == nil {
		hierarchy += "/unified"
	}
	cgroup, err := os.MkdirTemp(hierarchy, "rollcall-packages-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		var groups []string
		err := filepath.WalkDir(cgroup, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				groups = append(groups, path)
			}
			return err
		})
		for _, group := range slices.Backward(groups) {
			err = errors.Join(err, syscall.Rmdir(group))
		}
		if err != nil {
			t.Errorf("removing %s: %v", cgroup, err)
		}
	})
	return cgroup
}

// execute runs a script as root in the machine, and returns its output. The first failing command ends it.
func (m *machine) execute(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", m.init, "--all", "--root", "--wd", "/bin/bash", "-euo", "pipefail", "-c", script)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// run executes a script that must succeed.
func (m *machine) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.execute(t.Context(), script)
	if err != nil {
		t.Fatalf("%v\n%s", err, m.journal())
	}
	return out
}

// expect executes a script whose output must contain want.
func (m *machine) expect(t *testing.T, script, want string) {
	t.Helper()
	if out := m.run(t, script); !strings.Contains(out, want) {
		t.Fatalf("%s: want %q in\n%s\n%s", script, want, out, m.journal())
	}
}

// await repeats a script until it succeeds.
func (m *machine) await(t *testing.T, script string) {
	t.Helper()
	m.poll(t, func(ctx context.Context) error {
		_, err := m.execute(ctx, script)
		return err
	})
}

func (m *machine) poll(t *testing.T, probe func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := localcluster.Poll(ctx, []*localcluster.Process{m.nspawn}, probe); err != nil {
		t.Fatalf("%v\n%s", err, m.journal())
	}
}

func (m *machine) journal() string {
	if m.init == "" {
		return m.nspawn.LogTail()
	}
	out, err := m.execute(context.Background(), "journalctl --unit rollcall --unit scheduler --lines 40 | cut -c -300")
	if err != nil {
		return err.Error()
	}
	return out
}
