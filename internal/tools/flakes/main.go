// Command flakes looks for flaky tests. It shares a duration equally among the tests of some
// packages, and repeats each for its share while busy loops compete for the CPUs. A quick test
// runs hundreds of times in the time that a slow one needs for a single round.
//
// Usage: flakes [FLAGS] PACKAGE...
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

type options struct {
	packages []string
	pattern  string // selects tests by name
	tags     string
	dir      string // for the table of rounds and the output of failures

	duration time.Duration
	rounds   int
	jobs     int
	busy     int
}

func main() {
	var o options
	flag.StringVar(&o.pattern, "run", ".", "repeat only the tests whose names match this `regexp`")
	flag.StringVar(&o.tags, "tags", "", "build tags")
	flag.StringVar(&o.dir, "dir", "dist/flakes", "the `directory` for the results")
	flag.DurationVar(&o.duration, "duration", 45*time.Minute, "the time that the tests share; each runs at least once")
	flag.IntVar(&o.rounds, "rounds", 500, "the rounds after which a test leaves its remaining time to the others")
	flag.IntVar(&o.jobs, "jobs", 3*runtime.NumCPU(), "tests that run at once")
	flag.IntVar(&o.busy, "busy", runtime.NumCPU(), "busy loops")
	flag.Parse()
	o.packages = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "flakes:", err)
		os.Exit(1)
	}
}

// run repeats the tests and reports their rounds, also if ctx ends first.
func run(ctx context.Context, o options, out io.Writer) error {
	if o.jobs < 1 || o.rounds < 1 {
		return errors.New("the numbers of jobs and rounds must be at least 1")
	}
	results, err := newReport(o.dir, out)
	if err != nil {
		return err
	}
	binaries, err := os.MkdirTemp(results.dir, "bin")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries) //nolint:errcheck // the results do not depend on it

	tests, err := findTests(ctx, o, binaries, out)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d tests share %v, %d at a time, beside %d busy loops\n", len(tests), o.duration, o.jobs, o.busy)
	queue := &queue{waiting: slices.Clone(tests), deadline: time.Now().Add(o.duration), maxRounds: o.rounds}

	var background, workers sync.WaitGroup
	running, finish := context.WithCancel(ctx)
	background.Go(func() { results.showProgress(running, o.duration) })
	for range o.busy {
		background.Go(func() {
			for running.Err() == nil {
			}
		})
	}
	for range o.jobs {
		workers.Go(func() { work(ctx, queue, results) })
	}
	workers.Wait()
	finish()
	background.Wait()

	return errors.Join(results.finish(tests), ctx.Err())
}

// work runs batches until the queue has none left.
func work(ctx context.Context, queue *queue, results *report) {
	for {
		t, rounds := queue.take()
		if t == nil {
			return
		}

		b := t.run(ctx, rounds)
		if ctx.Err() != nil {
			return // an interrupted test has not failed
		}
		results.add(t, b)
		queue.put(t, b)
	}
}
