// Command peers measures the same workloads against rollcall, etcd and Redis, one after
// another on this machine, and writes the results into the tables of docs/benchmarks.md.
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
	"os/exec"
	"os/signal"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) == 3 && os.Args[1] == yardstickArgument {
		serveYardsticks(os.Args[2])
	}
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

// errUsage is returned for a command line that this program does not understand.
var errUsage = errors.New("wrong usage")

// options holds the flags of the command line.
type options struct {
	peers     []string // names from peerNames; default: all
	workloads []string // names from workloadNames; default: defaultWorkloads
	rounds    int
	duration  time.Duration // of each measurement that goes on for a while
	ports     int           // the first of portsNeeded ports
	rollcall  string        // path of the binary
	write     string        // path of the page whose table is replaced; empty: none
}

func parseOptions(args []string, usage io.Writer) (options, error) {
	var o options
	var peers, named string
	f := flag.NewFlagSet("peers", flag.ContinueOnError)
	f.SetOutput(usage)
	f.StringVar(&peers, "peers", "", "of "+strings.Join(peerNames, ",")+"; all unless given")
	f.StringVar(&named, "works", "", "of "+strings.Join(workloadNames(), ",")+"; all but locks unless given")
	f.IntVar(&o.rounds, "rounds", 5, "how often everything is measured")
	f.DurationVar(&o.duration, "duration", 5*time.Second, "of each measurement")
	f.IntVar(&o.ports, "ports", 18900, fmt.Sprintf("the first of %d ports on the loopback", portsNeeded))
	f.StringVar(&o.rollcall, "rollcall", "bin/rollcall", "the binary of rollcall")
	f.StringVar(&o.write, "write", "", "the page whose table is replaced, where all was measured")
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
	case o.rounds < 1 || o.rounds > 100:
		return fmt.Errorf("%w: --rounds %d: want 1 to 100", errUsage, o.rounds)
	case o.duration <= 0 || o.duration > 10*time.Minute:
		return fmt.Errorf("%w: --duration %v: want more than 0, at most 10m", errUsage, o.duration)
	case o.ports < 1 || o.ports+portsNeeded > 1<<16:
		return fmt.Errorf("%w: --ports %d: want 1 to %d", errUsage, o.ports, 1<<16-portsNeeded)
	}
	return errors.Join(checkNames("--peers", o.peers, peerNames), checkNames("--works", o.workloads, workloadNames()))
}

// section returns the section of the page that the run measures completely, and may
// therefore replace. It is empty for a partial run.
func (o *options) section() string {
	same := func(a, b []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
	}
	switch {
	case same(o.peers, peerNames) && same(o.workloads, defaultWorkloads()):
		return "peers"
	case same(o.peers, []string{"rollcall", "etcd"}) && same(o.workloads, []string{locksName}):
		return locksName
	default:
		return ""
	}
}

// command returns the command that repeats the run.
func (o *options) command() string {
	if section := o.section(); section != "" {
		return fmt.Sprintf("make bench-%s ROUNDS=%d DURATION=%v", section, o.rounds, o.duration)
	}
	out := fmt.Sprintf("make bench-peers ROUNDS=%d DURATION=%v", o.rounds, o.duration)
	if len(o.peers) < len(peerNames) {
		out += " PEERS=" + strings.Join(o.peers, ",")
	}
	if !slices.Equal(o.workloads, defaultWorkloads()) {
		out += " WORKS=" + strings.Join(o.workloads, ",")
	}
	return out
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

// setupTime is how long a measurement may take beyond its duration, to grant its leases
// and to wait for late events.
const setupTime = 5 * time.Minute

var (
	errMissing = errors.New("a program is missing")
	errPartial = errors.New("not everything could be measured")
)

// runCommand measures what the command line asks for and prints the tables. If
// everything was measured, it also writes them to the page.
func runCommand(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parseOptions(args, progress)
	if err != nil {
		return err
	}
	if err := checkPrograms(o); err != nil {
		return err
	}
	if err := checkDisk(os.TempDir()); err != nil {
		return err
	}
	at, err := newPlace(os.TempDir(), o.ports)
	if err != nil {
		return err
	}
	report, err := measureAll(ctx, o, at, progress)
	if err = errors.Join(err, at.remove()); err != nil {
		return err
	}
	table := report.markdown()
	fmt.Fprint(out, table)
	if err := report.failure(); err != nil {
		return err
	}
	if o.write == "" || o.section() == "" {
		fmt.Fprintln(progress, "a partial run: no page was written")
		return nil
	}
	return replaceTable(o.write, o.section(), table)
}

// program is the executable of a peer.
type program struct {
	title, path string
	versionFlag string
	install     string // how to get it
}

// programs returns the program that each peer needs.
func programs(o options) map[string]program {
	return map[string]program{
		"rollcall":   {"rollcall", o.rollcall, "version", "make build makes it"},
		"etcd":       {"etcd", "etcd", "--version", "apt-get install etcd-server"},
		"redis":      {"Redis", "redis-server", "--version", "apt-get install redis-server"},
		"nats":       {"NATS", "nats-server", "--version", "make bench-peers builds it"},
		"centrifugo": {"Centrifugo", "centrifugo", "version", "make bench-peers builds it; it also needs Redis"},
	}
}

// checkPrograms fails if a program has to be installed, and names it.
func checkPrograms(o options) error {
	var missing error
	for _, name := range o.peers {
		p := programs(o)[name]
		if _, err := exec.LookPath(p.path); err != nil {
			missing = errors.Join(missing, fmt.Errorf("%w: %s (%s), or leave it out with --peers (PEERS=)", errMissing, p.path, p.install))
		}
	}
	return missing
}

// measureAll runs all rounds.
func measureAll(ctx context.Context, o options, at *place, progress io.Writer) (*report, error) {
	if err := at.checkPorts(); err != nil {
		return nil, err
	}
	b := &bench{place: at, rollcall: o.rollcall, duration: o.duration, size: fullSizes()}
	r := newReport(ctx, o, time.Now())
	r.progress = progress
	for round := range o.rounds {
		for _, w := range r.workloads {
			if w.skips(round) {
				continue
			}
			fmt.Fprintf(progress, "round %d of %d: %s\n", round+1, o.rounds, w.title)
			r.runRound(ctx, b, w, round)
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
		}
	}
	return r, nil
}

// runRound measures a workload once with every peer. Each round begins with another
// peer, so that none always has the same place.
func (r *report) runRound(ctx context.Context, b *bench, w *workload, round int) {
	var peers []*peer
	for _, e := range w.entries {
		if !slices.Contains(peers, e.peer) {
			peers = append(peers, e.peer)
		}
	}
	for i := range peers {
		r.measurePeer(ctx, b, w, peers[(i+round)%len(peers)])
	}
}

// measurePeer starts a peer afresh, measures its entries of the workload, and ends it.
func (r *report) measurePeer(ctx context.Context, b *bench, w *workload, p *peer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := p.start(ctx, b)
	for _, node := range s.nodes() {
		defer node.Kill()
	}
	b.granted = make(map[string][]lease)
	for _, e := range w.entries {
		switch {
		case e.peer != p:
		case err != nil:
			r.addError(e, err)
		default:
			r.measure(e, w, func() (sample, error) { return measureEntry(ctx, b, e, s) })
		}
	}
}

// measureEntry measures one entry within a time limit. If it fails because a server has
// ended, the error quotes the log of that server.
func measureEntry(ctx context.Context, b *bench, e *entry, s server) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, b.duration+setupTime)
	defer cancel()
	got, err := e.measure(ctx, b, s)
	for _, p := range s.nodes() {
		if exit := p.ExitError(); exit != nil && err != nil {
			err = errors.Join(err, exit)
		}
	}
	return got, err
}

// facts returns what a reader of the tables must know: the date, the machine and the
// versions.
func facts(ctx context.Context, o options, now time.Time) []string {
	clients := runtime.Version() + ", etcd's client " + moduleVersion("go.etcd.io/etcd/client/v3")
	if slices.Contains(o.peers, "redis") {
		clients += ", go-redis " + moduleVersion("github.com/redis/go-redis/v9")
	}
	return []string{
		fmt.Sprintf("Measured on %s by `%s`; medians of %d rounds.", now.UTC().Format(time.DateOnly), o.command(), o.rounds),
		fmt.Sprintf("Machine: %s, %d CPUs, Linux %s; driver and servers share it.", processorName(), runtime.NumCPU(), kernel()),
		"Servers: " + strings.Join(versions(ctx, o), ", ") + ".",
		"Clients: " + clients + ".",
	}
}

func versions(ctx context.Context, o options) []string {
	var out []string
	for _, name := range o.peers {
		p := programs(o)[name]
		version := printedVersion(ctx, p.path, p.versionFlag)
		if name != "rollcall" {
			version = versionNumber(version)
		}
		out = append(out, p.title+" "+version)
	}
	return out
}

// printedVersion runs a program that prints its version, and returns the first line.
func printedVersion(ctx context.Context, program string, args ...string) string {
	output, err := exec.CommandContext(ctx, program, args...).Output()
	if err != nil {
		return program + " of unknown version"
	}
	line, _, _ := strings.Cut(string(output), "\n")
	return strings.TrimPrefix(strings.TrimSpace(line), "rollcall ")
}

var numberPattern = regexp.MustCompile(`\d+(\.\d+)+`)

// versionNumber returns the version number in a line, or the line if it has none.
func versionNumber(line string) string {
	if n := numberPattern.FindString(line); n != "" {
		return n
	}
	return line
}

// moduleVersion returns the version of a module that this program was built with.
func moduleVersion(module string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "of unknown version"
	}
	for _, d := range info.Deps {
		if d.Path == module {
			return d.Version
		}
	}
	return "of unknown version"
}

func processorName() string {
	text, _ := os.ReadFile("/proc/cpuinfo") // without the file, the name stays unknown
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "an unknown CPU"
}

func kernel() string {
	text, _ := os.ReadFile("/proc/sys/kernel/osrelease") // without the file, the name stays unknown
	return strings.TrimSpace(string(text))
}
