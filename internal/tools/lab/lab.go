//go:build linux

// Package lab runs processes on a network of their own on one machine. Tests kill, stop
// and slow down these processes and cut them off from each other. Each process has a
// network namespace with one address. A bridge connects all of them with the program
// that uses this package. A relay in user space delays packets, because not every
// kernel has netem.
//
// RunIsolated runs the program itself in fresh namespaces for network, mounts and
// processes. So it cannot change the machine's own network. However the program ends,
// the kernel then ends every process and removes every link. Only control groups and a
// directory stay. The process that called RunIsolated removes them, or the next run
// does if that process was killed.
//
// The package knows nothing about what the processes do.
package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// Addresses of a lab. Peers contains all hosts, which are numbered from 1. Caller is
// the address of the program that uses the lab.
const (
	Peers  = "10.199.0.0/26"
	Caller = "10.199.0.254"
)

// MaxHosts is the number of addresses in Peers.
const MaxHosts = 62

// Lab is a number of hosts on one bridge.
type Lab struct {
	Hosts  []*Host
	relays sync.WaitGroup // one goroutine for each host
}

// Open makes n hosts, with their data below dir. It works only inside RunIsolated. The
// caller closes the lab.
func Open(n int, dir string) (*Lab, error) {
	if n < 1 || n > MaxHosts {
		return nil, fmt.Errorf("%d hosts, want 1 to %d", n, MaxHosts)
	}
	if os.Getenv(insideVariable) == "" {
		return nil, fmt.Errorf("lab opened outside its namespaces")
	}
	for _, name := range []string{"ip", "iptables"} {
		if _, err := exec.LookPath(name); err != nil {
			return nil, fmt.Errorf("%s: %w", name, ErrMissing)
		}
	}
	err := runCommands(nil, "ip link set lo up", "ip link add hub type bridge", "ip addr add "+Caller+"/24 dev hub", "ip link set hub up")
	if err != nil {
		return nil, err
	}
	l := new(Lab)
	for i := 1; i <= n; i++ {
		h, err := newHost(i, filepath.Join(dir, fmt.Sprint("n", i)))
		if err != nil {
			l.Close()
			return nil, fmt.Errorf("host %d: %w", i, err)
		}
		l.Hosts = append(l.Hosts, h)
	}

	hosts := slices.Clone(l.Hosts)
	for _, h := range hosts {
		l.relays.Go(func() { h.relayPackets(hosts) })
	}
	return l, nil
}

// Close ends every process and the relay. The kernel removes links and namespaces when
// the program ends.
func (l *Lab) Close() {
	for _, h := range l.Hosts {
		h.Kill()
		h.namespace.file.Close()
		h.device.Close()
	}
	l.relays.Wait()
}

func newHost(i int, dir string) (*Host, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s, err := newNetNamespace()
	if err != nil {
		return nil, err
	}
	h := &Host{Addr: fmt.Sprint("10.199.0.", i), Dir: dir, number: i, namespace: s}
	h.Process = &localcluster.Process{Name: fmt.Sprint("n", i), LogFile: filepath.Join(dir, "log"), Launch: h.launch}
	if err := h.connectToBridge(); err != nil {
		return nil, err
	}
	if h.cpuGroup, err = newCPUGroup(cgroups, filepath.Base(filepath.Dir(dir)), h.Name); err != nil {
		return nil, err
	}
	h.device, err = s.openTUN()
	return h, err
}

// connectToBridge connects the host to the bridge.
func (h *Host) connectToBridge() error {
	port := fmt.Sprint("port", h.number)
	err := runCommands([]*os.File{h.namespace.file},
		"ip link add "+port+" type veth peer name eth0 netns /proc/self/fd/3", "ip link set "+port+" master hub", "ip link set "+port+" up")
	if err != nil {
		return err
	}
	return h.namespace.runCommands("ip link set lo up", "ip addr add "+h.Addr+"/24 dev eth0", "ip link set eth0 up")
}

// insideVariable is the environment variable that is set inside the namespaces. Its
// value is the directory that RunIsolated made.
const insideVariable = "ROLLCALL_LAB"

// leftoverPrefix begins the names of the directory and the control groups. After it
// comes the process id of the process that must remove them.
const leftoverPrefix = "rollcall-lab-"

// ErrNotRoot is returned if the program may not make namespaces.
var ErrNotRoot = errors.New("lab needs root, to make namespaces")

// RunIsolated starts the same program again in fresh namespaces and returns its exit
// code. In the namespaces it calls run. SIGINT and SIGTERM end the context, and dir is
// a directory for the processes' files, which is removed afterwards.
func RunIsolated(run func(ctx context.Context, dir string) int) (int, error) {
	if place := os.Getenv(insideVariable); place != "" {
		return runInside(place, run)
	}
	if os.Geteuid() != 0 {
		return 1, ErrNotRoot
	}
	removeLeftovers(leftoverDirs())
	dir, err := os.MkdirTemp("", fmt.Sprint(leftoverPrefix, os.Getpid(), "-"))
	if err != nil {
		return 1, err
	}
	defer removeLeftoversOf(os.Getpid(), leftoverDirs())
	return startIsolated(dir)
}

func runInside(place string, run func(ctx context.Context, dir string) int) (int, error) {
	if err := unix.Mount("none", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return 1, fmt.Errorf("mount /: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return 1, fmt.Errorf("mount /proc: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx, place), nil
}

// startIsolated starts the program in its namespaces and forwards signals to it. It
// keeps its thread, because the kernel kills the child when the thread that started it
// ends.
func startIsolated(dir string) (int, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), insideVariable+"="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	if err := cmd.Run(); cmd.ProcessState == nil {
		return 1, fmt.Errorf("start in namespaces: %w", err)
	}
	if cmd.ProcessState.Success() {
		return 0, nil
	}
	return max(cmd.ProcessState.ExitCode(), 1), nil
}

// removeLeftovers removes the files and control groups of runs that were killed. It
// must be called outside the namespaces, where process ids mean the same as for those
// runs.
func removeLeftovers(roots []string) {
	for _, path := range findLeftovers(roots, leftoverPrefix+"*") {
		owner, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), leftoverPrefix), "-")
		pid, err := strconv.Atoi(owner)
		if err == nil && pid > 0 && errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			removeLeftoversOf(pid, roots)
		}
	}
}

// removeLeftoversOf removes the files and control groups of one run. A control group
// can be removed a moment after its last process has ended.
func removeLeftoversOf(pid int, roots []string) {
	for _, dir := range findLeftovers(roots, fmt.Sprint(leftoverPrefix, pid, "-*")) {
		if !strings.HasPrefix(dir, cgroups) {
			_ = os.RemoveAll(dir)
			continue
		}
		backoff.Poll(context.Background(), 20*time.Millisecond, time.Second, func() bool {
			inner, _ := filepath.Glob(filepath.Join(dir, "*", "cgroup.procs"))
			for _, procs := range inner {
				_ = unix.Rmdir(filepath.Dir(procs))
			}
			return unix.Rmdir(dir) == nil
		})
	}
}

// leftoverDirs returns the directories that may hold leftovers.
func leftoverDirs() []string { return []string{os.TempDir(), cgroups, filepath.Join(cgroups, "cpu")} }

func findLeftovers(roots []string, pattern string) (list []string) {
	for _, root := range roots {
		found, _ := filepath.Glob(filepath.Join(root, pattern))
		list = append(list, found...)
	}
	return list
}

// netNamespace is a network namespace without a name. It exists as long as its file is
// open or a process runs in it.
type netNamespace struct{ file *os.File }

func newNetNamespace() (*netNamespace, error) {
	s := new(netNamespace)
	err := onThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make a network namespace: %w", err)
		}
		s.file, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return s, err
}

// run calls f on a thread in the namespace. A process that f starts is in the
// namespace, too.
func (s *netNamespace) run(f func() error) error {
	return onThread(func() error {
		if err := s.enter(); err != nil {
			return err
		}
		return f()
	})
}

// enter moves the calling thread into the namespace. The goroutine must be locked to the
// thread for good.
func (s *netNamespace) enter() error {
	if err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	return nil
}

// onThread calls f on a new thread, which ends after that. So no other goroutine gets a
// thread in the wrong namespace.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// runCommands runs commands such as ip in the namespace.
func (s *netNamespace) runCommands(lines ...string) error {
	return s.run(func() error { return runCommands(nil, lines...) })
}

// runCommands runs commands in the caller's namespace until one fails. The words of a
// command must not contain spaces.
func runCommands(files []*os.File, lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.ExtraFiles = files
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// ErrMissing is returned if the machine lacks something that the lab needs.
var ErrMissing = errors.New("not on this machine")
