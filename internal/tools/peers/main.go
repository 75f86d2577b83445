// Command peers measures the same workloads against rollcall and other systems, one after
// another on this machine, and writes the ratios into docs/internals/benchmarks.md. It keeps
// the samples in results.json, and writes all figures into results.md.
//
// The loops that send requests and count latencies are those of `rollcall bench`, in
// package driver of the main module. This program adds the clients of each system behind
// the interface `system`, and starts and ends every server itself. It is a module of its
// own, so that rollcall does not depend on these clients. It knows rollcall as any
// user does: by its binary, its HTTP API and its SDK. It runs on Linux only, because it
// reads /proc.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	serveIfChild()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := runCommand(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, errUsage):
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(2)
	default:
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// serveIfChild does not return if this program started itself as a server.
func serveIfChild() {
	if len(os.Args) != 3 {
		return
	}
	switch os.Args[1] {
	case yardstickArgument:
		serveYardsticks(os.Args[2])
	case syncDelayArgument:
		serveSyncDelay(os.Args[2])
	}
}

// errUsage is returned for a command line that this program does not understand.
var errUsage = errors.New("wrong usage")

// options holds the flags of the command line.
type options struct {
	peers     []string // names from peerNames; default: all
	workloads []string // names from workloadNames; default: all but those on request
	rounds    int
	duration  time.Duration // of each measurement that goes on for a while
	window    time.Duration // in which the cost of keeping leases is measured
	ports     int           // the first of portsNeeded ports
	rollcall  string        // path of the binary
	baseline  string        // path of another rollcall, which is measured too; empty: none
	syncDelay time.Duration // added to every sync
	write     string        // path of the page that shows the results; empty: none
	results   string        // path of the file that keeps the results of the page

	checkout       string // path of the repository
	baselineClient string // path of the baseline's JavaScript client; empty: the checkout's
	people         int    // of the workload presence
}

// minRounds is the least number of rounds behind a figure on the page.
const minRounds = 5

func parseOptions(args []string, usage io.Writer) (options, error) {
	var o options
	var peers, named string
	f := flag.NewFlagSet("peers", flag.ContinueOnError)
	f.SetOutput(usage)
	f.StringVar(&peers, "peers", "", "of "+strings.Join(peerNames, ",")+"; all unless given")
	f.StringVar(&named, "works", "", "of "+strings.Join(workloadNames(), ",")+"; all but crowd unless given")
	f.IntVar(&o.rounds, "rounds", minRounds, "how often everything is measured; 0 only shows the saved results")
	f.DurationVar(&o.duration, "duration", 2*time.Second, "of each measurement")
	f.DurationVar(&o.window, "window", fullWindow, "in which the workloads ordinary, thousand and client measure CPU time")
	f.IntVar(&o.ports, "ports", 18900, fmt.Sprintf("the first of %d ports on the loopback", portsNeeded))
	f.StringVar(&o.rollcall, "rollcall", "bin/rollcall", "the binary of rollcall")
	f.StringVar(&o.baseline, "baseline", "", "another binary of rollcall, which is measured as one more system")
	f.StringVar(&o.baselineClient, "baseline-client", "", "the JavaScript client of the baseline; that of the checkout unless given")
	f.StringVar(&o.checkout, "checkout", ".", "the repository, which has the JavaScript client and its driver")
	f.IntVar(&o.people, "people", fullPeople, fmt.Sprintf("in the workload presence; crowd has %d times as many", crowdFactor))
	f.DurationVar(&o.syncDelay, "sync-delay", 0, "added to every fsync and fdatasync of every server")
	f.StringVar(&o.write, "write", "", "the page whose chart and tables are updated after each workload")
	f.StringVar(&o.results, "results", "internal/tools/peers/results.json", "the file that keeps the samples behind that page; all figures go into a .md file beside it")
	if err := f.Parse(args); err != nil {
		return o, fmt.Errorf("%w: %w", errUsage, err)
	}
	o.peers, o.workloads = splitNames(peers, peerNames), splitNames(named, defaultWorkloads())
	return o, o.validate(f.Args())
}

func (o *options) validate(rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("%w: %q is no flag", errUsage, rest[0])
	case o.rounds < 0 || o.rounds > 100:
		return fmt.Errorf("%w: --rounds %d: want 0 to 100", errUsage, o.rounds)
	case o.duration <= 0 || o.duration > 10*time.Minute:
		return fmt.Errorf("%w: --duration %v: want more than 0, at most 10m", errUsage, o.duration)
	case o.window < ordinaryTTL/3 || o.window > time.Minute:
		return fmt.Errorf("%w: --window %v: want 3.4s, which is one renewal interval, to 1m", errUsage, o.window)
	case o.syncDelay < 0 || o.syncDelay > 100*time.Millisecond:
		return fmt.Errorf("%w: --sync-delay %v: want 0 to 100ms", errUsage, o.syncDelay)
	case o.people < roomSize || o.people > 100_000 || o.people%roomSize != 0:
		return fmt.Errorf("%w: --people %d: want a multiple of %d, at most 100000", errUsage, o.people, roomSize)
	case o.ports < 1 || o.ports+portsNeeded > 1<<16:
		return fmt.Errorf("%w: --ports %d: want 1 to %d", errUsage, o.ports, 1<<16-portsNeeded)
	}
	return errors.Join(checkNames("--peers", o.peers, peerNames), checkNames("--works", o.workloads, workloadNames()))
}

// splitNames splits a list at its commas and drops repeated names. An empty list stands
// for all names.
func splitNames(list string, all []string) []string {
	if list == "" {
		return all
	}
	var names []string
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func checkNames(option string, given, all []string) error {
	for _, name := range given {
		if !slices.Contains(all, name) {
			return fmt.Errorf("%w: %s %q: want some of %s", errUsage, option, name, strings.Join(all, ","))
		}
	}
	return nil
}

// runCommand measures what the command line asks for, and prints the tables.
func runCommand(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parseOptions(args, progress)
	if err != nil {
		return err
	}
	selected := selectWorkloads(o)
	if o.rounds == 0 {
		return showSaved(o, selected, out)
	}
	if err := errors.Join(checkPrograms(ctx, o, selected), checkDisk(os.TempDir())); err != nil {
		return err
	}
	if o.syncDelay > 0 {
		stop, err := delaySyncs(o.syncDelay)
		if err != nil {
			return err
		}
		defer stop()
	}
	at, err := newPlace(os.TempDir(), o.ports)
	if err != nil {
		return err
	}
	for _, w := range selected {
		w.namePeople(o.people)
	}
	r, err := measureAll(ctx, o, selected, at, progress)
	fmt.Fprint(out, r.summary(selected))
	return errors.Join(err, at.remove())
}

// measureAll measures one workload after another, and saves each as soon as it is done.
// It continues after a failure, and returns all failures.
func measureAll(ctx context.Context, o options, selected []*workload, at *place, progress io.Writer) (results, error) {
	measured := make(results)
	if err := at.checkPorts(); err != nil {
		return measured, err
	}
	b := &bench{
		place: at, rollcall: o.rollcall, driver: o.rollcall, checkout: o.checkout, jsClient: filepath.Join(o.checkout, jsBundle),
		duration: o.duration, size: fullSizes(), syncsDelayed: o.syncDelay > 0,
	}
	b.size.window = o.window
	b.size.rooms = o.people / roomSize
	b.steal = stealGuard{read: readSteal, budget: stealBudget}
	var failures error
	for _, w := range selected {
		r, began := &run{workload: w, result: newResult(ctx, o, w), progress: progress}, time.Now()
		for round := range o.rounds {
			fmt.Fprintf(progress, "%s, round %d of %d\n", w.name, round+1, o.rounds)
			r.measureRound(ctx, b, round)
			if ctx.Err() != nil {
				return measured, errors.Join(failures, context.Cause(ctx))
			}
		}
		fmt.Fprintf(progress, "%s took %v\n", w.name, time.Since(began).Round(time.Second))
		measured[w.name] = r.result
		failures = errors.Join(failures, r.failures)
		if o.write != "" && o.rounds >= minRounds && o.people == fullPeople && r.result.isComplete(w.name) {
			failures = errors.Join(failures, save(o, w.name, r.result))
		} else {
			fmt.Fprintf(progress, "%s was not saved: that needs --write, %d rounds, the default of --people, and a figure of every system\n", w.name, minRounds)
		}
	}
	return measured, failures
}
