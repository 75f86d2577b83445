package main

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestCPUTimeAndMemoryAreRead(t *testing.T) {
	var g group
	if err := g.start(t.TempDir(), "idle", "sleep", "600"); err != nil {
		t.Fatal(err)
	}
	p := g.processes[0]
	m, err := readProc(p, procfs.Proc.NewStatus)
	if err != nil || m.VmRSS == 0 || m.RssAnon > m.VmRSS {
		t.Errorf("status = %+v (%v)", m, err)
	}
	if _, err := cpuTime(g.processes); err != nil {
		t.Error(err)
	}
	p.Kill()
	if _, err := cpuTime(g.processes); err == nil {
		t.Error("a killed process has a CPU time")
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
