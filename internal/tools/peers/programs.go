package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	errMissing = errors.New("a program is missing")
	errOld     = errors.New("a program is too old for a fair comparison")
)

// program is the executable of a peer.
type program struct {
	title, path string
	versionFlag string
	oldest      string // version that is accepted; empty: any
	install     string // how to get it
}

// programs returns the program that each peer needs.
func programs(o options) map[string]program {
	return map[string]program{
		"rollcall":   {"rollcall", o.rollcall, "version", "", "make build makes it"},
		baselineName: {"baseline", o.baseline, "version", "", "BASELINE= takes a commit or a binary"},
		"etcd":       {"etcd", "etcd", "--version", "3.7", "make bench-peers builds it"},
		"redis":      {"Redis", "redis-server", "--version", "8", "put Redis 8 into PATH; make bench-peers installs it if micromamba is there"},
		"nats":       {"NATS", "nats-server", "--version", "2.15", "make bench-peers builds it"},
		"centrifugo": {"Centrifugo", "centrifugo", "version", "6.9", "make bench-peers builds it; it also needs Redis"},
		"node":       {"Node.js", "node", "--version", "20", "the workloads presence and crowd need it in PATH"},
		"consul":     {"Consul", "consul", "version", "1.7", "put Consul into PATH; make bench-peers installs it if micromamba is there"},
	}
}

// check fails if the program has to be installed or updated, and says how.
func (p program) check(ctx context.Context) error {
	if _, err := exec.LookPath(p.path); err != nil {
		return fmt.Errorf("%w: %s (%s)", errMissing, p.path, p.install)
	}
	if p.oldest == "" {
		return nil
	}
	if found := p.version(ctx); slices.Compare(versionParts(found), versionParts(p.oldest)) < 0 {
		return fmt.Errorf("%w: %s %s, want %s or later (%s)", errOld, p.title, found, p.oldest, p.install)
	}
	return nil
}

// checkPrograms checks the programs that the workloads need.
func checkPrograms(ctx context.Context, o options, selected []*workload) error {
	var all error
	for _, name := range peersOf(selected...) {
		all = errors.Join(all, programs(o)[name].check(ctx))
	}
	if slices.ContainsFunc(selected, (*workload).needsNode) {
		all = errors.Join(all, programs(o)["node"].check(ctx))
	}
	if all != nil {
		return fmt.Errorf("%w\n--peers (PEERS=) leaves a system out", all)
	}
	return nil
}

var numberPattern = regexp.MustCompile(`\d+(\.\d+)+`)

// version runs the program and returns its version. That of rollcall includes the commit.
func (p program) version(ctx context.Context) string {
	output, _ := exec.CommandContext(ctx, p.path, p.versionFlag).Output() // without output, the version stays unknown
	if rest, ok := strings.CutPrefix(string(output), "rollcall "); ok {
		return strings.TrimSpace(rest)
	}
	if number := numberPattern.Find(output); number != nil {
		return string(number)
	}
	return "of unknown version"
}

func versionParts(version string) (parts []int) {
	for part := range strings.SplitSeq(version, ".") {
		n, _ := strconv.Atoi(part) // an unknown version counts as 0
		parts = append(parts, n)
	}
	return parts
}

// newResult returns a result without samples, which says when, where and with which
// versions the workload is measured.
func newResult(ctx context.Context, o options, w *workload) *result {
	r := &result{
		Run:     fmt.Sprintf("on %s with `DURATION=%v`", time.Now().UTC().Format(time.DateOnly), o.duration),
		Machine: fmt.Sprintf("%s, %d CPUs, Linux %s", processorName(), runtime.NumCPU(), kernel()),
		Samples: make(map[string][]sample),

		Libraries: make(map[library]string),
	}
	if o.window != fullWindow {
		r.Run += fmt.Sprintf(" and `WINDOW=%v`", o.window)
	}
	if o.syncDelay > 0 {
		r.Run += fmt.Sprintf(" and `SYNC_DELAY=%v ROUNDS=%d`", o.syncDelay, o.rounds)
	}
	for _, name := range peersOf(w) {
		if p := programs(o)[name]; name != baselineName {
			r.Servers = append(r.Servers, p.title+" "+p.version(ctx))
		}
	}
	if node := programs(o)["node"]; w.needsNode() {
		r.Run += " and " + node.title + " " + node.version(ctx)
	}
	for _, e := range w.entries {
		if version := e.library.version(o.checkout); version != "" {
			r.Libraries[e.library] = version
		}
	}
	return r
}

func processorName() string {
	text, _ := os.ReadFile("/proc/cpuinfo") // without the file, the name stays unknown
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.NewReplacer("(R)", "", " Processor", "").Replace(strings.TrimSpace(value))
		}
	}
	return "an unknown CPU"
}

func kernel() string {
	text, _ := os.ReadFile("/proc/sys/kernel/osrelease") // without the file, the name stays unknown
	return strings.TrimSpace(string(text))
}
