//go:build linux

// Nemesis runs the nodes of a cluster as real processes on a network of its own. A
// fleet of clients uses the cluster while nemesis breaks one thing after another, and
// it checks every answer against the promises in docs/reference/guarantees.md. It needs root, ip
// and iptables, and touches nothing outside of its own namespaces (see package lab).
//
// It does not test what survives a loss of power. The tests of package raftstore do.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/tools/lab"
)

// config holds the flags of the command line.
type config struct {
	seed        uint64
	scenarios   string
	duration    time.Duration // repeat the scenarios for so long; 0: run each scenario once
	nodes       int           // voters
	spares      int
	edges       int
	deadAfter   time.Duration // the nodes' dead-node-after
	upgradeFrom string        // the binary of the last release
	program     string
	report      string // parent directory for the reports of failed runs
}

func (c config) size() int { return c.nodes + c.spares + c.edges }

func main() {
	cfg := parseConfig()
	if cfg.scenarios == "list" {
		printFaults()
		return
	}
	code, err := lab.RunIsolated(func(ctx context.Context, dir string) int { return runInLab(ctx, cfg, dir) })
	if err != nil {
		fmt.Fprintln(os.Stderr, "nemesis:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

func parseConfig() (cfg config) {
	flag.Uint64Var(&cfg.seed, "seed", 0, "decides what is broken when and for how long; 0: taken from the clock")
	flag.StringVar(&cfg.scenarios, "scenarios", "all", "names separated by commas, kill+delay for two at once, all, pairs, routine, or shrinks; list describes them")
	flag.DurationVar(&cfg.duration, "duration", 0, "repeat all scenarios for so long; 0: run each once")
	flag.IntVar(&cfg.nodes, "nodes", 3, "number of voters, 3 or 5")
	flag.IntVar(&cfg.spares, "spares", 0, "number of spares")
	flag.IntVar(&cfg.edges, "edges", 0, "number of edges")
	flag.DurationVar(&cfg.deadAfter, "dead-node-after", time.Hour, "the setting of the nodes; less than 10m shortens the scenario shrink")
	flag.StringVar(&cfg.upgradeFrom, "upgrade-from", "", "start with this binary, and upgrade each node during a fault before the scenarios")
	flag.StringVar(&cfg.program, "program", "bin/rollcall", "the binary under test")
	flag.StringVar(&cfg.report, "report", "dist/nemesis", "directory for the reports of failed runs")
	flag.Parse()
	if cfg.seed == 0 {
		cfg.seed = uint64(time.Now().UnixMilli())
	}
	return cfg
}

func printFaults() {
	for _, f := range slices.Concat(faults, actions, []fault{shrink}) {
		fmt.Printf("%-10s %s\n", f.name, f.about)
	}
}

// runInLab runs the tests inside the namespaces and returns the exit code.
func runInLab(ctx context.Context, cfg config, dir string) int {
	scenarios, err := parseScenarios(cfg.scenarios)
	if err != nil {
		fmt.Fprintln(os.Stderr, "nemesis:", err)
		return 2
	}
	l, err := lab.Open(cfg.size()+1, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "nemesis:", err)
		return 1
	}
	defer l.Close()
	r := &testRun{cfg: cfg, ledger: newLedger(), scenarios: scenarios, began: time.Now()}
	if r.cluster, err = newCluster(l, cfg, r.ledger); err != nil {
		fmt.Fprintln(os.Stderr, "nemesis:", err)
		return 1
	}
	if err := r.runAll(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "nemesis:", err)
	}
	return r.printReport()
}

// scenario is one fault, or several at the same time.
type scenario []fault

func (s scenario) String() string {
	var names []string
	for _, f := range s {
		names = append(names, f.name)
	}
	return strings.Join(names, "+")
}

// parseScenarios reads a list of scenarios, separated by commas: names, several names
// such as kill+delay, and the words all, pairs, routine and shrinks.
func parseScenarios(text string) (list []scenario, err error) {
	known := slices.Concat(faults, actions, []fault{shrink})
	for _, word := range strings.Split(text, ",") {
		switch word {
		case "all":
			for _, f := range faults {
				list = append(list, scenario{f})
			}
		case "pairs":
			list = append(list, allPairs()...)
		case "routine":
			list = append(list, withEachFault(actions...)...)
		case "shrinks":
			list = append(list, shrinksWithEachFault()...)
		default:
			var s scenario
			for _, name := range strings.Split(word, "+") {
				i := slices.IndexFunc(known, func(f fault) bool { return f.name == name })
				if i < 0 {
					return nil, fmt.Errorf("no scenario %q; there are all, pairs, routine, shrinks, and %s", name, scenario(known))
				}
				s = append(s, known[i])
			}
			list = append(list, s)
		}
	}
	return list, nil
}

// withEachFault returns every combination of one of the actions and a fault, in both orders.
func withEachFault(actions ...fault) (list []scenario) {
	for _, a := range actions {
		for _, f := range faults {
			list = append(list, scenario{a, f}, scenario{f, a})
		}
	}
	return list
}

// allPairs returns every combination of two different faults.
func allPairs() (list []scenario) {
	for i, a := range faults {
		for _, b := range faults[i+1:] {
			list = append(list, scenario{a, b})
		}
	}
	return list
}
