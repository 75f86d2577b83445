// Package testenv decides what a test does when the machine lacks something that it needs:
// a program, a privilege, a device or a commit. On a developer's machine the test is skipped.
// In CI it fails, or is named in the closing table, so that no test is left out unnoticed.
//
// A test that does not apply to a platform, a build mode or the short form calls t.Skip itself.
//
// The package also decides how long the long tests run, see [Full], sets apart the tests that bound
// real time, see [Timing], and has the one way in which tests wait for a condition, see [Poller].
package testenv

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// CI reports whether the variable CI is set, as .ci/run and hosted CI services do.
func CI() bool { return os.Getenv("CI") != "" }

// Full reports whether tests run at full length: if the variable FULL is set, as make torture does,
// but never with -short. Otherwise a long test runs fewer seeds, hours or table rows of the same kinds.
func Full() bool { return os.Getenv("FULL") != "" && !testing.Short() }

// Length returns full if tests run at full length, else short.
func Length[T any](short, full T) T {
	if Full() {
		return full
	}
	return short
}

// Sample returns all rows if tests run at full length, else the first of every n.
func Sample[Row any](n int, rows []Row) (sample []Row) {
	for i := 0; i < len(rows); i += Length(n, 1) {
		sample = append(sample, rows[i])
	}
	return sample
}

// Missing skips the test, or fails it in CI. The arguments name what the test needs.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	what := fmt.Sprintf(format, args...)
	if CI() {
		t.Fatalf("CI is set, and this test needs %s", what)
	}
	t.Skipf("needs %s", what)
}

// Unavailable skips the test for lack of something that .ci/run cannot install, such as a newer
// kernel. It appends a line to the file that the variable SKIPPED_TESTS names, for the table of .ci/run.
func Unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	what := fmt.Sprintf(format, args...)
	if path := os.Getenv("SKIPPED_TESTS"); path != "" {
		if err := appendLine(path, t.Name()+" needs "+what); err != nil {
			t.Fatalf("record the skip: %v", err)
		}
	}
	t.Skipf("needs %s", what)
}

func appendLine(path, line string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, line)
	return errors.Join(err, file.Close())
}

// NeedRoot calls Missing unless the test runs as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		Missing(t, "root")
	}
}

// NeedPrograms calls Missing unless all programs are in PATH.
func NeedPrograms(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			Missing(t, "%s in PATH", program)
		}
	}
}
