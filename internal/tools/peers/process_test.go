package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestExitErrorQuotesTheLog(t *testing.T) {
	p, err := startProcess(t.TempDir(), "sad", "sh", "-c", "echo no room >&2; exit 3")
	if err != nil {
		t.Fatal(err)
	}
	<-p.ended
	if err := p.exitError(); err == nil || !strings.Contains(err.Error(), "no room") || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("exitError = %v", err)
	}
	p.kill() // returns at once if the process has ended
}

func TestMissingProgramIsAnError(t *testing.T) {
	if _, err := startProcess(t.TempDir(), "none", "/no/such/program"); err == nil {
		t.Error("started what is not there")
	}
}

// parentVariable is set if the test binary runs as a parent that will be killed.
const parentVariable = "PEERS_TEST_PARENT"

// TestServersEndWithThisProgram kills a process that has started a server, and waits
// until the server has ended, too.
func TestServersEndWithThisProgram(t *testing.T) {
	if os.Getenv(parentVariable) != "" {
		beParent(t)
	}
	parent := exec.Command(os.Args[0], "-test.run", "^TestServersEndWithThisProgram$")
	parent.Env = append(os.Environ(), parentVariable+"="+t.TempDir())
	out, err := parent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	var child int
	if _, err := fmt.Sscan(line, &child); err != nil {
		t.Fatal(err)
	}
	handle, err := os.FindProcess(child)
	if err != nil {
		t.Fatal(err)
	}
	if err := handle.Signal(syscall.Signal(0)); err != nil {
		t.Fatalf("the server does not run: %v", err)
	}
	_ = parent.Process.Kill()
	_ = parent.Wait()
	for range 1_000_000 {
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", child)); err != nil || strings.Contains(string(stat), ") Z ") {
			return
		}
	}
	t.Error("the server outlived the one that started it")
	_ = handle.Kill()
}

func beParent(t *testing.T) {
	p, err := startProcess(os.Getenv(parentVariable), "server", "sleep", "600")
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(p.cmd.Process.Pid)
	<-p.ended
}

func TestProcessorTimeAndMemoryAreRead(t *testing.T) {
	n, err := parseTicks([]byte("17 (a b) c) S 1 2 3 4 5 6 7 8 9 10 250 51 0 0 20"))
	if err != nil || n != 301 {
		t.Errorf("parseTicks = %d (%v), want 301", n, err)
	}
	if _, err := parseTicks([]byte("17 (a) S 1")); err == nil {
		t.Error("a short line is no error")
	}
	p, err := startProcess(t.TempDir(), "idle", "sleep", "600")
	if err != nil {
		t.Fatal(err)
	}
	defer p.kill()
	m, err := p.readMemory()
	if err != nil || m.resident <= 0 || m.anonymous > m.resident {
		t.Errorf("readMemory = %+v (%v)", m, err)
	}
	if _, err := processorTime([]*process{p}); err != nil {
		t.Error(err)
	}
}

// TestLeftoversAreRemoved makes the directory of a run that was killed, and that of a
// run that goes on.
func TestLeftoversAreRemoved(t *testing.T) {
	parent := t.TempDir()
	dead := filepath.Join(parent, placePattern+"dead")
	if err := os.MkdirAll(filepath.Join(dead, "etcd-1"), 0o700); err != nil {
		t.Fatal(err)
	}
	living, err := newPlace(parent, 18930)
	if err != nil {
		t.Fatal(err)
	}
	second, err := newPlace(parent, 18930)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dead); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the leftover is there: %v", err)
	}
	if _, err := os.Stat(living.dir); err != nil {
		t.Errorf("the directory of a run that lives: %v", err)
	}
	if err := errors.Join(living.remove(), second.remove()); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(parent); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// TestTakenPortIsNamed uses fixed ports below the range from which the system chooses
// ports for others.
func TestTakenPortIsNamed(t *testing.T) {
	p := place{ports: 18940}
	l, err := net.Listen("tcp", p.port(2))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := p.checkPorts(); err == nil || !strings.Contains(err.Error(), l.Addr().String()) || !strings.Contains(err.Error(), "PORTS=") {
		t.Errorf("port %s is taken: %v", l.Addr(), err)
	}
}

func TestDirectoryInMemoryIsRefused(t *testing.T) {
	if _, err := os.Stat("/dev/shm"); err != nil {
		testenv.Missing(t, "/dev/shm")
	}
	if out, err := exec.Command("stat", "-f", "-c", "%T", "/dev/shm").Output(); err != nil || strings.TrimSpace(string(out)) != "tmpfs" {
		testenv.Missing(t, "a tmpfs at /dev/shm")
	}
	if err := checkDisk("/dev/shm"); !errors.Is(err, errInMemory) {
		t.Errorf("a place in memory: %v", err)
	}
}
