//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// An engine is Docker on a machine of the site. The cell has a /run of its own, so the engine has the usual socket.
type engine struct {
	*machine
	process *localcluster.Process
}

func (m *machine) startDocker() *engine {
	s := m.site
	testenv.NeedPrograms(s.T, "docker", "dockerd", "docker-compose")
	check(s, unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	s.Setenv("DOCKER_HOST", "unix:///run/docker.sock")
	s.Setenv("DOCKER_CONFIG", m.Dir+"/client")

	e := &engine{machine: m}
	e.boot()
	return e
}

func (e *engine) boot() {
	s := e.site
	config := writeFile(s.T, e.Dir, "daemon.json", fmt.Sprintf(`{"data-root": "%s/docker", "iptables": false}`, e.Dir))
	process := e.start("dockerd", "dockerd --config-file "+config)
	s.Cleanup(func() { process.Stop(timeout) }) // so that it removes the control groups of its containers

	e.process = process
	poller.Retry(s, timeout, func() error { return s.command("docker version").Run() })
}

// isolateNetworks drops what the example's containers send to other networks, as Docker's own rules would.
func (e *engine) isolateNetworks() {
	<-e.start("iptables", "iptables -A FORWARD -s 10.86.0.0/24 ! -d 10.86.0.0/24 -j DROP").Done()
}

// shutDown stops Docker as systemd does.
func (e *engine) shutDown() { e.process.Stop(2 * timeout) }

// crash kills only the daemon. Its containers run until the next daemon stops them.
func (e *engine) crash() {
	e.process.Kill()
	// containerd dies with it. Nobody reaps it here, so the next daemon would take it for alive.
	check(e.site, os.Remove("/run/docker/containerd/containerd.pid"))
}

// cutPower kills Docker and its containers at once, and empties /run.
func (e *engine) cutPower() {
	s := e.site
	var pids []int
	for _, pid := range e.PIDs() {
		program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if name := filepath.Base(program); strings.HasPrefix(name, "docker") || strings.HasPrefix(name, "containerd") {
			pids = append(pids, pid)
		}
	}
	for text := range strings.FieldsSeq(s.run("docker inspect --format '{{.State.Pid}}' $(docker ps -q)")) {
		if pid, _ := strconv.Atoi(text); pid > 0 {
			pids = append(pids, pid)
		}
	}

	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // none may see the end of another
		for _, pid := range pids {
			_ = syscall.Kill(pid, signal) // it may have exited
		}
	}
	<-e.process.Done()

	check(s, unix.Unmount("/run", unix.MNT_DETACH))
	check(s, unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
}

// findCompose returns the programs docker-compose in PATH. CI has Debian's 1.29 first, and the current one last.
func findCompose() (programs []string) {
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if program, err := filepath.EvalSymlinks(filepath.Join(dir, "docker-compose")); err == nil && !slices.Contains(programs, program) {
			programs = append(programs, program)
		}
	}
	return programs
}
