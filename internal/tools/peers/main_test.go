package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const checkout = "../../.."

var firstPort = flag.Int("ports", 18950, "the first of the ports that TestEveryWorkloadRuns uses")

// TestMain lets the test binary start itself as a server, as the program does.
func TestMain(m *testing.M) {
	serveIfChild()
	os.Exit(m.Run())
}

// smallSizes make every workload short. The figures mean nothing.
func smallSizes() sizes {
	return sizes{
		connections: 16, pipelines: 4, depth: 10, leases: 64, batched: 64, batch: 16,
		writers: 8, listed: 50, listers: 4, watchers: 12, changeEvery: 10 * time.Millisecond,
		silentLeases: 100, silentTTL: 4 * time.Second, memoryLeases: 200, settle: 10 * time.Millisecond, writesBeforeKill: 4,
		keptLeases: 6, clientLeases: 1100, arrivals: 30 * time.Millisecond, window: 100 * time.Millisecond,
		fewContenders: 3, manyContenders: 12,
		rooms: 2, joiners: 8, maxIdle: 200 * time.Millisecond,
	}
}

// TestEveryWorkloadRuns starts the real servers and measures every workload for a moment.
// Every entry must have a figure, and no server may be left running. A system that does not
// start ends the test at once.
func TestEveryWorkloadRuns(t *testing.T) {
	o := options{rollcall: filepath.Join(t.TempDir(), "rollcall"), workloads: workloadNames()}
	if out, err := exec.Command("go", "build", "-C", checkout, "-ldflags", "-s -w", "-o", o.rollcall, "./cmd/rollcall").CombinedOutput(); err != nil {
		t.Fatalf("build rollcall: %v\n%s", err, out)
	}
	o.peers = installedPeers(t, o)
	selected := selectWorkloads(o)
	const lanes = 4 // a fresh cluster mostly waits for its election, so several start side by side
	jobs := make(chan func(context.Context, *bench) error, len(selected)*len(peerNames))
	for _, w := range slices.Backward(selected) { // the last ones wait longest
		for _, p := range w.peers() {
			jobs <- func(ctx context.Context, b *bench) error { return checkPeer(ctx, t, b, w, p) }
		}
	}
	close(jobs)
	err := driver.RunAll(t.Context(), lanes, func(ctx context.Context, lane int) error {
		at := &place{dir: t.TempDir(), ports: *firstPort + lane*portsNeeded}
		b := &bench{
			place: at, rollcall: o.rollcall, driver: o.rollcall, checkout: checkout, jsClient: filepath.Join(checkout, jsBundle),
			duration: 200 * time.Millisecond, size: smallSizes(),
		}
		err := at.checkPorts()
		for job := range jobs {
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			err = cmp.Or(job(ctx, b), at.checkPorts())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// installedPeers returns the systems that the test can run, and skips a subtest for each other one.
// CI does not build NATS and Centrifugo.
func installedPeers(t *testing.T, o options) (names []string) {
	for _, name := range peerNames {
		p := programs(o)[name]
		if name == "etcd" {
			p.oldest = "3.4" // Debian 12 has it, and it can do every workload
		}
		t.Run(name, func(t *testing.T) {
			switch err := p.check(t.Context()); {
			case err == nil:
				names = append(names, name)
			case name == "nats" || name == "centrifugo":
				testenv.Unavailable(t, "%s: %v", p.title, err)
			default:
				testenv.Missing(t, "%s: %v", p.title, err)
			}
		})
	}
	return names
}

// checkPeer measures the entries of one peer up to three times. If the machine stands still
// for a moment, a cluster has no leader, and the requests that it refuses then fail an entry.
func checkPeer(ctx context.Context, t *testing.T, b *bench, w *workload, p *peer) error {
	for again := 2; ; again-- {
		r := newRun(w)
		if err := r.measurePeer(ctx, *b, p); err != nil {
			return fmt.Errorf("%s: %s: %w", w.name, p.name, err)
		}
		problems := cmp.Or(r.failures, r.findZeros(p))
		if problems == nil || again == 0 || ctx.Err() != nil {
			return problems
		}
		t.Logf("once more, with fresh servers: %v", problems)
	}
}

// findZeros returns an error for every entry of a peer without a figure above 0.
func (r *run) findZeros(p *peer) (all error) {
	w := r.workload
	mayBeZero := slices.Contains([]string{"memory", "storm", "ordinary", "thousand"}, w.name) // and a lease may end a little early
	for _, e := range w.entries {
		if got := r.result.Samples[e.label]; e.peer == p && (len(got) != 1 || !(got[0][0] > 0) && !mayBeZero) {
			all = errors.Join(all, fmt.Errorf("%s: %s: samples %v", w.name, e.label, got))
		}
	}
	return all
}

func TestOptionsSelectEntries(t *testing.T) {
	o, err := parseOptions(strings.Fields("--peers redis,rollcall,redis --works storm,machine --baseline old"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	selected := selectWorkloads(o)
	if got := peersOf(selected...); len(selected) != 2 || !slices.Equal(got, []string{"rollcall", "redis", baselineName}) {
		t.Errorf("%d workloads with %v", len(selected), got)
	}
}

func TestCrowdRunsOnlyOnRequest(t *testing.T) {
	for args, want := range map[string]bool{"": false, "--works crowd": true} {
		o, err := parseOptions(strings.Fields(args), io.Discard)
		if err != nil || slices.Contains(o.workloads, "crowd") != want {
			t.Errorf("%q selects %v (%v)", args, o.workloads, err)
		}
	}
}

func TestUnknownOptionsAreRefused(t *testing.T) {
	for _, args := range []string{
		"--peers zookeeper", "--works nothing", "--rounds -1", "--rounds 101", "--duration 0s", "--duration 11m",
		"--sync-delay -1ms", "--sync-delay 1s", "--ports 0", "--ports 65530", "--people 0", "--people 30", "--nothing", "word",
	} {
		if _, err := parseOptions(strings.Fields(args), io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestMissingAndOldProgramsAreRefused(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	o := options{peers: []string{"etcd", "redis"}, workloads: []string{"failover"}} // which needs no Redis
	for _, c := range []struct {
		prints string
		want   error
	}{{"", errMissing}, {"etcd Version: 3.4.23", errOld}, {"no idea", errOld}, {"etcd Version: 3.7.0", nil}, {"etcd Version: 3.10.1", nil}} {
		if c.prints != "" {
			if err := os.WriteFile(filepath.Join(dir, "etcd"), []byte("#!/bin/sh\necho "+c.prints), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		err := checkPrograms(t.Context(), o, selectWorkloads(o))
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), "make bench-peers builds it") {
			t.Errorf("%q: %v, want %v and advice", c.prints, err, c.want)
		}
	}
}

func TestWorkloadsAreComplete(t *testing.T) {
	for _, w := range workloads() {
		if w.name == "" || w.title == "" || w.about == "" || len(w.columns) == 0 || len(w.entries) == 0 {
			t.Errorf("%q lacks something", w.name)
		}
		labels := make(map[string]bool)
		for _, e := range w.entries {
			if labels[e.label] || e.measure == nil || e.label == "" || e.library == "" || strings.ContainsAny(e.label+e.means, "|\n") {
				t.Errorf("%s: entry %q cannot be a row", w.name, e.label)
			}
			if e.peer != machinePeer && !slices.Contains(peerNames, e.peer.name) {
				t.Errorf("%s: %s cannot be chosen", e.label, e.peer.name)
			}
			labels[e.label] = true
		}
		for _, r := range w.ratios {
			if !labels[r.ours] || !labels[r.theirs] || r.column >= len(w.columns) || len(r.work) > 45 {
				t.Errorf("%s: ratio %+v cannot be a row", w.name, r)
			}
		}
	}
}
