//go:build linux

// Package ci_test runs the functions of .ci/stages with stages of its own, and checks the targets of make.
package ci_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const checkout = "../.."

// script returns a command that does what .ci/run does, in a directory of its own.
func script(t *testing.T, stages, schedule string, args ...string) *exec.Cmd {
	t.Helper()
	testenv.NeedPrograms(t, "bash", "chrt", "flock", "setsid")
	functions, err := os.ReadFile(filepath.Join(checkout, ".ci/stages"))
	if err != nil {
		t.Fatal(err)
	}

	text := strings.Join([]string{"set -euo pipefail", "logs=logs", string(functions), stages, `select_stages "$@"`, schedule, "report"}, "\n")
	cmd := exec.Command("bash", append([]string{"-c", text, "run"}, args...)...)
	cmd.Dir = t.TempDir()
	return cmd
}

// run returns the output of a script, and its table without the times.
func run(t *testing.T, cmd *exec.Cmd, wantCode int) (output, table string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantCode {
		t.Fatalf("%v, want the exit code %d:\n%s", err, wantCode, out)
	}

	_, table, _ = strings.Cut(string(out), "CPU  result\n")
	table, _, _ = strings.Cut(table, "\n\n")
	return string(out), regexp.MustCompile(` +\d+ +\d+  `).ReplaceAllString(table, ": ")
}

func TestFailureStopsOnlyTheStagesThatNeedIt(t *testing.T) {
	t.Parallel()
	cmd := script(t, `
		stage broken '' 'echo the cause; false; echo unreached'
		stage child broken 'echo unreached'
		stage grandchild child 'echo unreached'
		stage other '' true
		stage idle '' 'false | true'
		stage forgotten '' true`,
		`when_idle idle; together 'broken other' 'child grandchild'; wait`)

	output, table := run(t, cmd, 1)
	if want := `broken: FAILED
child: not run: it needs broken
grandchild: not run: it needs child
other: passed
idle: FAILED
forgotten: not run: it is in no schedule
in all: 1 passed, 5 did not, 0 skipped`; table != want {
		t.Errorf("got\n%s\nwant\n%s", table, want)
	}
	if strings.Contains(output, "| unreached") || !strings.Contains(output, "the end of logs/broken.log\nthe cause\n") ||
		!strings.HasSuffix(output, ".ci/run broken child grandchild idle forgotten\n") {
		t.Errorf("want the cause, and the command that repeats the stages:\n%s", output)
	}
}

func TestReportEndsWithTheFailedTests(t *testing.T) {
	t.Parallel()
	cmd := script(t, `stage tests '' 'cat output; seq 100; false'`, `in_turn tests`)
	const output = `WARNING: DATA RACE
Write at 0x00c000012345 by goroutine 8:
  pkg.set()
      pkg/set.go:10 +0x44
  pkg.run()
      pkg/run.go:20 +0x44
  pkg.start()
      pkg/start.go:30 +0x44
--- FAIL: TestLease (1.00s)
    --- FAIL: TestLease/renewed (1.00s)
        lease_test.go:1: step one
        lease_test.go:2: step two
        lease_test.go:3: step three
        lease_test.go:4: got dead, want alive
        cluster.go:5: the end of the log of n1:
            level=INFO msg=ready
--- PASS: TestLock (1.00s)
    lock_test.go:6: held
panic: test timed out
FAIL	pkg	2.000s
`
	if err := os.WriteFile(filepath.Join(cmd.Dir, "output"), []byte(output), 0o600); err != nil {
		t.Fatal(err)
	}

	const want = `
tests | Write at 0x00c000012345 by goroutine 8:
tests |       pkg/set.go:10 +0x44
tests |       pkg/run.go:20 +0x44
tests | --- FAIL: TestLease (1.00s)
tests |     --- FAIL: TestLease/renewed (1.00s)
tests |         lease_test.go:2: step two
tests |         lease_test.go:3: step three
tests |         lease_test.go:4: got dead, want alive
tests | panic: test timed out
tests | FAIL	pkg	2.000s
To repeat what did not pass: .ci/run tests
`
	if got, _ := run(t, cmd, 1); !strings.HasSuffix(got, "\n"+want) {
		t.Errorf("got\n%s\nwant it to end with%s", got, want)
	}
}

func TestNamedStagesRunWithThoseThatTheyNeed(t *testing.T) {
	t.Parallel()
	const stages = `
		stage build '' 'sleep 0.3; touch built'
		stage unit build 'test -e built; printf "ok  \tunit\nnoise\n"; echo "TestX needs Y" >>$SKIPPED_TESTS'
		stage absent unwanted false
		stage unwanted '' false
		skip absent 'a reason'`
	const schedule = `when_idle build; in_turn unit absent unwanted; wait`

	output, table := run(t, script(t, stages, schedule, "unit", "absent"), 0)
	if want := "build: passed\nunit: passed\nabsent: skipped: a reason\nin all: 2 passed, 0 did not, 1 skipped\nskipped: TestX needs Y"; table != want {
		t.Errorf("got\n%s\nwant\n%s", table, want)
	}
	if !strings.Contains(output, "\nunit | noise\n") || !strings.HasSuffix(output, "\n\nok  \tunit\n") {
		t.Errorf("want the output of the stage, and the runner's lines at the end:\n%s", output)
	}

	if output, _ := run(t, script(t, stages, schedule, "unit", "uint"), 2); !strings.Contains(output, "no stage 'uint'. The stages are: build unit") {
		t.Errorf("a typo gives:\n%s", output)
	}
}

func TestStagesDoNotIgnoreInterrupts(t *testing.T) {
	t.Parallel()
	run(t, script(t, `stage signal '' 'sh -c "trap \"exit 0\" INT; kill -INT \$\$; exit 1"'`, `together signal`), 0)
}

func TestRunKeepsOthersOutAndEndsItsStagesWhenStopped(t *testing.T) {
	t.Parallel()
	cmd := script(t, `stage endless '' 'sleep 600 & echo $! >pid; wait'; stage next '' 'touch started'`, `together 'endless next'`)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var pid []byte
	testenv.Eventually(t, time.Minute, "the stage runs", func() bool {
		pid, _ = os.ReadFile(filepath.Join(cmd.Dir, "pid"))
		return slices.Contains(pid, '\n')
	})

	second := script(t, `stage other '' true`, `in_turn other`)
	second.Dir = cmd.Dir
	if output, _ := run(t, second, 2); !strings.Contains(output, "another run is using this clone") {
		t.Errorf("a second run gives:\n%s", output)
	}

	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if cmd.Wait() == nil {
		t.Error("a run that was stopped has passed")
	}
	testenv.Eventually(t, time.Minute, "the stage's child ends", func() bool {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
	if _, err := os.Stat(filepath.Join(cmd.Dir, "started")); err == nil {
		t.Error("the next stage has started")
	}
}
