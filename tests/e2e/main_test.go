//go:build e2e || e2e_docker

// Package e2e_test drives the real binary: three and more processes that are
// killed, stopped and cut off (tag e2e), and three containers (tag e2e_docker).
// Traffic stays on loopback and in the containers' own network.
//
// Most tests wait for timeouts and elections, and call t.Parallel. A test stays serial only if
// it saturates the CPUs or the disk, or renews leases with a TTL of a second. Package testing starts
// the parallel tests after the last serial one has ended. A parallel test builds the binaries that
// it needs before it calls t.Parallel.
//
// A test that asserts an upper bound on real time starts with testenv.Timing, and measures in
// testenv.BestOfThree. Every other test must pass on a busy machine: its timeouts only keep it
// from hanging, and a lease has a short TTL only if the test is about its survival or expiry.
// Long repetitions run only if testenv.Full.
package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// rollcall is the path of the binary under test.
var rollcall string

// binaryVariable passes that path to a test that runs itself again in a child process.
const binaryVariable = "ROLLCALL_E2E_BINARY"

func TestMain(m *testing.M) {
	for variable, run := range programs {
		if value := os.Getenv(variable); value != "" {
			os.Exit(become(variable, value, run))
		}
	}
	os.Exit(buildAndRun(m))
}

func become(variable, value string, run func(string) error) int {
	if err := run(value); err != nil {
		fmt.Fprintln(os.Stderr, variable, err)
		return 1
	}
	return 0
}

func buildAndRun(m *testing.M) int {
	if rollcall = os.Getenv(binaryVariable); rollcall != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "rollcall-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	rollcall = filepath.Join(dir, "rollcall")
	build := exec.Command("go", "build", "-o", rollcall, "github.com/rollcall/rollcall/cmd/rollcall")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	build.Stdout, build.Stderr = os.Stderr, os.Stderr
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "build rollcall:", err)
		return 1
	}
	return m.Run()
}
