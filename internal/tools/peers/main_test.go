package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestMain lets the test binary serve the yardsticks, as the program does.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == yardstickArgument {
		serveYardsticks(os.Args[2])
	}
	os.Exit(m.Run())
}

// smallSizes make every workload short. The figures mean nothing.
func smallSizes() sizes {
	return sizes{
		connections: 16, pipelines: 4, depth: 10, leases: 64, batched: 64, batch: 16,
		writers: 8, sessionGrants: 200, listed: 50, listers: 4, watchers: 12, changeEvery: 10 * time.Millisecond,
		silentLeases: 100, silentTTL: 5 * time.Second, memoryLeases: 200, settle: 10 * time.Millisecond, failoverWriters: 4,
		fewContenders: 3, manyContenders: 12,
		rooms: 2, joiners: 8, idlePeriod: 200 * time.Millisecond,
	}
}

// TestEveryWorkloadRuns starts the real servers and measures every workload for a moment.
// Every entry must have a figure, and no server may be left running. If CI is set, every
// program must be installed.
func TestEveryWorkloadRuns(t *testing.T) {
	o := options{rounds: 1, ports: 18920, rollcall: filepath.Join(t.TempDir(), "rollcall"), workloads: workloadNames()}
	if out, err := exec.Command("go", "build", "-C", "../../..", "-o", o.rollcall, "./cmd/rollcall").CombinedOutput(); err != nil {
		t.Fatalf("build rollcall: %v\n%s", err, out)
	}
	for _, name := range peerNames {
		only := options{peers: []string{name}, rollcall: o.rollcall}
		switch err := checkPrograms(only); {
		case err == nil:
			o.peers = append(o.peers, name)
		case testenv.CI() && name != "nats" && name != "centrifugo": // too slow to build in CI
			t.Error(err)
		default:
			t.Logf("left out: %v", err)
		}
	}
	at, err := newPlace(t.TempDir(), o.ports)
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{place: at, rollcall: o.rollcall, duration: 200 * time.Millisecond, size: smallSizes()}
	r := newReport(t.Context(), o, time.Now())
	for _, w := range r.workloads {
		t.Run(w.name, func(t *testing.T) { checkWorkload(t, b, r, w) })
	}
	if err := at.remove(); err != nil {
		t.Error(err)
	}
	if err := at.checkPorts(); err != nil {
		t.Errorf("a server was left: %v", err)
	}
}

// checkWorkload measures a workload up to three times. If the machine stands still for a
// moment, a cluster has no leader, and the requests that it refuses then fail an entry.
func checkWorkload(t *testing.T, b *bench, r *report, w *workload) {
	for again := 2; ; again-- {
		r.progress = t.Output()
		r.runRound(t.Context(), b, w, 0)
		r.progress = io.Discard
		problems := r.findProblems(w)
		if problems == nil {
			return
		}
		if again == 0 {
			t.Error(problems)
			return
		}
		t.Logf("once more, with fresh servers: %v", problems)
		for _, e := range w.entries {
			delete(r.samples, e)
			delete(r.errors, e)
		}
	}
}

// findProblems returns an error for every entry without the expected figure after one
// round.
func (r *report) findProblems(w *workload) (all error) {
	for _, e := range w.entries {
		switch got := r.samples[e]; {
		case r.errors[e] != nil:
			all = errors.Join(all, fmt.Errorf("%s: %w", e.label, r.errors[e]))
		case len(got) != 1:
			all = errors.Join(all, fmt.Errorf("%s: ran %d times, not once", e.label, len(got)))
		case !(got[0][0] > 0) && !slices.Contains([]string{"memory", "storm", "light", "idle"}, w.name): // these figures may be 0, and a lease may end a little early
			all = errors.Join(all, fmt.Errorf("%s: %v of %s", e.label, got[0][0], w.columns[0].title))
		}
	}
	return all
}

func TestOptions(t *testing.T) {
	o, err := parseOptions(nil, io.Discard)
	if err != nil || o.section() != "peers" || o.command() != "make bench-peers ROUNDS=5 DURATION=5s" {
		t.Errorf("no flags: %+v, %q (%v)", o, o.command(), err)
	}
	o, err = parseOptions([]string{"--peers", "redis,rollcall,redis", "--works", "storm", "--rounds", "2", "--duration", "1s"}, io.Discard)
	if err != nil || o.section() != "" || !slices.Equal(o.peers, []string{"redis", "rollcall"}) {
		t.Errorf("some: %+v (%v)", o, err)
	}
	if want := "make bench-peers ROUNDS=2 DURATION=1s PEERS=redis,rollcall WORKS=storm"; o.command() != want {
		t.Errorf("command = %q, want %q", o.command(), want)
	}
	for args, want := range map[string]string{
		"--works locks --peers etcd,rollcall": locksName,
		"--works locks --peers rollcall":      "",
		"--works locks,storm":                 "",
	} {
		if o, err := parseOptions(strings.Fields(args), io.Discard); err != nil || o.section() != want {
			t.Errorf("%s: writes section %q (%v), want %q", args, o.section(), err, want)
		}
	}
}

func TestUnknownOptionsAreRefused(t *testing.T) {
	for _, args := range []string{
		"--peers consul", "--works nothing", "--rounds 0", "--rounds 101", "--duration 0s", "--duration 11m",
		"--ports 0", "--ports 65530", "--nothing", "word",
	} {
		if _, err := parseOptions(strings.Fields(args), io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestMissingProgramsAreNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	o := options{peers: []string{"etcd", "redis"}}
	err := checkPrograms(o)
	if !errors.Is(err, errMissing) {
		t.Fatalf("nothing is installed: %v", err)
	}
	for _, want := range []string{"apt-get install etcd-server", "apt-get install redis-server", "PEERS="} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
	if o.peers = nil; checkPrograms(o) != nil {
		t.Error("nothing is asked for, and something is missing")
	}
}

func TestWorkloadsAreComplete(t *testing.T) {
	for _, w := range workloads() {
		if w.name == "" || w.title == "" || w.about == "" || len(w.columns) == 0 || len(w.entries) == 0 {
			t.Errorf("%q lacks something", w.name)
		}
		for _, e := range w.entries {
			if e.measure == nil || e.label == "" || strings.ContainsAny(e.label+e.means, "|\n") {
				t.Errorf("%s: entry %q cannot be a row", w.name, e.label)
			}
			if e.peer != machinePeer && !slices.Contains(peerNames, e.peer.name) {
				t.Errorf("%s: %s cannot be chosen", e.label, e.peer.name)
			}
		}
	}
}
