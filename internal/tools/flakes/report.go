package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// A report prints failures as they happen, and the rounds of all tests at the end.
type report struct {
	dir string // absolute

	mu               sync.Mutex // protects out, too
	out              io.Writer
	rounds, failures int
	err              error // from saving the output of failures
}

// newReport creates dir, and removes the failures of an earlier run from it.
func newReport(dir string, out io.Writer) (*report, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	failures := filepath.Join(dir, "failures")
	if err := os.RemoveAll(failures); err != nil {
		return nil, err
	}
	return &report{dir: dir, out: out}, os.MkdirAll(failures, 0o755)
}

func (r *report) logFile(t *test) string {
	return filepath.Join(r.dir, "failures", strings.ReplaceAll(t.pkg, "/", "-")+"."+t.name+".log")
}

// add counts a batch, and keeps the output of the first one in which its test failed.
// It is called before the batch is added to the totals of the test.
func (r *report) add(t *test, b batch) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.rounds += b.rounds
	r.failures += b.failures
	if b.failures > 0 && t.failures == 0 {
		fmt.Fprintf(r.out, "FAIL %v; see %s\n", t, r.logFile(t))
		r.err = errors.Join(r.err, os.WriteFile(r.logFile(t), b.output, 0o644))
	}
}

// showProgress prints a line per minute until ctx ends.
func (r *report) showProgress(ctx context.Context, duration time.Duration) {
	for minutes := 1; backoff.Sleep(ctx, time.Minute); minutes++ {
		r.mu.Lock()
		fmt.Fprintf(r.out, "%d of %.0f min: %d rounds, %d failed\n", minutes, duration.Minutes(), r.rounds, r.failures)
		r.mu.Unlock()
	}
}

// finish writes the table of rounds and prints a summary. It returns an error if a test has failed.
func (r *report) finish(tests []*test) error {
	slices.SortStableFunc(tests, func(a, b *test) int { return cmp.Compare(a.rounds, b.rounds) })
	table := []byte("package\ttest\trounds\tfailures\tseconds\n")
	var rounds []int // of the tests that ran, ascending
	failed := 0
	for _, t := range tests {
		table = fmt.Appendf(table, "%s\t%s\t%d\t%d\t%.1f\n", t.pkg, t.name, t.rounds, t.failures, t.spent.Seconds())
		if t.rounds > 0 {
			rounds = append(rounds, t.rounds)
		}
		if t.failures > 0 {
			failed++
			fmt.Fprintf(r.out, "%v failed in %d of %d rounds\n", t, t.failures, t.rounds)
		}
	}
	file := filepath.Join(r.dir, "rounds.tsv")
	err := errors.Join(r.err, os.WriteFile(file, table, 0o644))
	if len(rounds) == 0 {
		return errors.Join(err, errors.New("no test ran"))
	}

	fmt.Fprintf(r.out, "%d rounds of %d tests, %d failed; %d more tests did not run\n", r.rounds, len(rounds), r.failures, len(tests)-len(rounds))
	fmt.Fprintf(r.out, "rounds per test: least %d, median %d, most %d; see %s\n", rounds[0], rounds[len(rounds)/2], rounds[len(rounds)-1], file)
	if failed > 0 {
		return errors.Join(err, fmt.Errorf("%d of %d tests failed; their output is in %s", failed, len(rounds), filepath.Join(r.dir, "failures")))
	}
	return err
}
