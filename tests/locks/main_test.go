//go:build e2e && linux

// Package locks_test checks that only one holder of a lock runs at a time. Real processes
// contend for a lock of a real cluster while holders and nodes are killed, paused and cut off.
// Every holder appends to one file, whose owner refuses an epoch below the highest that it has seen.
// No two holders may overlap; only one that was paused completely is excused, and its late writes must
// be refused. Epochs only grow, the lock is handed over during every fault, and every contender gets a turn.
//
// The tests are a package of their own because the whole test binary runs in the namespaces of
// package lab, where each node and each contender has its own host. They need root. They are
// serial, because a holder has only a fraction of a second to stop.
package locks_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/lab"
)

const mainPackage = "github.com/rollcall/rollcall/cmd/rollcall"

// The variables with which TestMain passes its results into the namespaces.
const (
	binaryVariable = "ROLLCALL_E2E_BINARY" // the path of the binary under test
	labVariable    = "ROLLCALL_E2E_LAB"    // the lab's directory
)

func TestMain(m *testing.M) {
	code, err := dispatch(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// dispatch runs the part of the tests that this process was started for.
func dispatch(m *testing.M) (code int, err error) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == programArgument:
		return runProgram(os.Args[2:])
	case os.Getenv(labVariable) != "" || os.Geteuid() != 0: // without root the tests report what they need
		return m.Run(), nil
	case os.Getenv(binaryVariable) == "":
		dir, err := os.MkdirTemp("", "rollcall-e2e-")
		if err != nil {
			return 1, err
		}
		defer os.RemoveAll(dir)
		binary := filepath.Join(dir, "rollcall")
		if err := errors.Join(runGo("build", "-o", binary, mainPackage), os.Setenv(binaryVariable, binary)); err != nil {
			return 1, err
		}
	}
	return lab.RunIsolated(runAsInit)
}

func runGo(args ...string) error {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w: %s", args[0], err, out)
	}
	return nil
}

// runAsInit is process 1 of the lab. It runs the tests in a child, and reaps the processes that
// killed contenders leave behind, as a machine's init does.
func runAsInit(ctx context.Context, dir string) int {
	tests := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	tests.Env = append(os.Environ(), labVariable+"="+dir)
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	err := tests.Start()
	for err == nil || errors.Is(err, syscall.EINTR) {
		var pid int
		var status syscall.WaitStatus
		if pid, err = syscall.Wait4(-1, &status, 0, nil); pid == tests.Process.Pid {
			return status.ExitStatus()
		}
	}
	fmt.Fprintln(os.Stderr, "run the tests:", err)
	return 1
}
