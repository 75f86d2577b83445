package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// batchTimeout ends a test that hangs. It allows for the longest tests at full length under load.
const batchTimeout = 20 * time.Minute

// A test is a top-level test or fuzz target, with the totals of its batches so far.
type test struct {
	name   string
	pkg    string // the package's directory, relative to the working directory
	binary string

	spent            time.Duration
	rounds, failures int
	perRound         time.Duration // in the last batch
}

func (t *test) String() string { return t.pkg + " " + t.name }

// A batch is the result of one process that repeated one test.
type batch struct {
	took             time.Duration
	perRound         time.Duration // without the start of the process, unless there was only one round
	rounds, failures int           // skipped rounds do not count
	output           []byte
}

// findTests compiles the tests of each package into dir, and lists those that match.
func findTests(ctx context.Context, o options, dir string, out io.Writer) ([]*test, error) {
	cwd, err := os.Getwd()
	if err != nil {
		return nil, err
	}

	// Listing the export data compiles all packages in parallel, which leaves only the linking.
	fmt.Fprintln(out, "compiling the tests")
	const dirsWithTests = "{{if and .Match (not .ForTest) (or .TestGoFiles .XTestGoFiles)}}{{.Dir}}{{end}}"
	dirs, err := outputLines(exec.CommandContext(ctx, "go", append([]string{"list", "-tags", o.tags, "-test", "-export", "-f", dirsWithTests}, o.packages...)...))
	if err != nil {
		return nil, err
	}

	var tests []*test
	for i, pkgDir := range dirs {
		pkg, err := filepath.Rel(cwd, pkgDir)
		if err != nil {
			return nil, err
		}
		binary := filepath.Join(dir, fmt.Sprintf("%d-%s.test", i, filepath.Base(pkgDir)))
		if _, err := outputLines(exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", o.tags, "-o", binary, pkgDir)); err != nil {
			return nil, err
		}

		list := exec.CommandContext(ctx, binary, "-test.list", o.pattern)
		list.Dir = pkgDir
		names, err := outputLines(list)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") { // examples ignore -count
				tests = append(tests, &test{name: name, pkg: filepath.ToSlash(pkg), binary: binary})
			}
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test of %s matches %q", strings.Join(o.packages, " "), o.pattern)
	}
	return tests, nil
}

// outputLines runs a command that must succeed, and returns the lines that are not empty.
func outputLines(cmd *exec.Cmd) ([]string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}

// run repeats the test in a process of its own, so that a panic or a hang costs no other test its rounds.
func (t *test) run(ctx context.Context, rounds int) batch {
	cmd := exec.CommandContext(ctx, t.binary, "-test.v", "-test.paniconexit0",
		"-test.run", "^"+t.name+"$", "-test.count", strconv.Itoa(rounds), "-test.timeout", batchTimeout.String())
	cmd.Dir = t.pkg
	cmd.WaitDelay = 10 * time.Second // a child of the test may keep the output open

	recorded := &recorder{result: []byte(": " + t.name + " (")}
	cmd.Stdout, cmd.Stderr = recorded, recorded

	began := time.Now()
	err := cmd.Run()
	output := recorded.output
	count := func(outcome string) int { return bytes.Count(output, []byte("--- "+outcome+": "+t.name+" (")) }
	b := batch{took: time.Since(began), failures: count("FAIL"), output: output}

	// A crash, a timeout or a check in TestMain fails the process without naming the test.
	if err != nil && b.failures == 0 {
		b.failures = 1
		b.output = fmt.Appendln(output, err)
	}
	b.rounds = min(count("PASS")+b.failures, rounds)

	b.perRound = b.took
	if b.rounds > 1 {
		b.perRound = recorded.last.Sub(recorded.first) / time.Duration(b.rounds-1)
	}
	return b
}

// A recorder keeps the output of a batch, and notes when its first and its last result arrived. The
// first round may include loading that the process does only once, and that takes longer than many rounds.
type recorder struct {
	result      []byte // part of the line that ends a round
	output      []byte
	first, last time.Time
}

func (r *recorder) Write(p []byte) (int, error) {
	if bytes.Contains(p, r.result) {
		r.last = time.Now()
		r.first = cmp.Or(r.first, r.last)
	}
	r.output = append(r.output, p...)
	return len(p), nil
}
