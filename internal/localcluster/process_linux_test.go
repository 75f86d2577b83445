package localcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func newProcess(t *testing.T) *Process {
	p := &Process{Name: "child", LogFile: filepath.Join(t.TempDir(), "log")}
	t.Cleanup(p.Kill)
	return p
}

func TestExitErrorQuotesLog(t *testing.T) {
	p := newProcess(t)
	for range 2 {
		must(t, p.Start(Command(os.Args[0], "fail")))
		<-p.Done()
	}
	if err := p.ExitError(); err == nil || err.Error() != "child exited (exit status 3): out of space\nout of space" {
		t.Errorf("ExitError = %v", err)
	}
	if code := p.Stop(time.Minute); code != 3 || p.ExitError() != nil || p.PID() != 0 {
		t.Errorf("Stop = %d, then ExitError = %v and PID = %d", code, p.ExitError(), p.PID())
	}
}

func TestStopKillsAfterTimeout(t *testing.T) {
	p := newProcess(t)
	must(t, p.Start(Command(os.Args[0], "sleep")))
	p.Signal(syscall.SIGSTOP)
	if code := p.Stop(10 * time.Millisecond); code != -1 {
		t.Errorf("Stop = %d, want -1", code)
	}
}

func TestFailedStartLeavesNoChild(t *testing.T) {
	p := newProcess(t)
	if err := p.Start(Command(filepath.Join(t.TempDir(), "missing"))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Start = %v for a missing program", err)
	}
	late := errors.New("late")
	p.Launch = func(cmd *exec.Cmd) error { return errors.Join(cmd.Start(), late) }
	cmd := Command(os.Args[0], "sleep")
	if err := p.Start(cmd); !errors.Is(err, late) || cmd.ProcessState == nil {
		t.Errorf("Start = %v, and the child's state is %v", err, cmd.ProcessState)
	}
}

func TestChildDiesWithParent(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	parent := newProcess(t)
	must(t, parent.Start(Command(os.Args[0], "parent", parent.LogFile+".child")))
	var pid int
	must(t, Poll(ctx, []*Process{parent}, func(context.Context) (err error) {
		pid, err = strconv.Atoi(parent.LogTail())
		return err
	}))
	checkGone := func(context.Context) error {
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && !strings.Contains(string(stat), ") Z ") {
			return errors.New("the child runs")
		}
		return nil
	}
	if checkGone(ctx) == nil {
		t.Fatal("the child exited before its parent")
	}
	parent.Kill()
	must(t, Poll(ctx, nil, checkGone))
}
