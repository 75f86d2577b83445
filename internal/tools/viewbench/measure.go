package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	afterStart = 5 * time.Second // until the first command
	repeats    = 5               // of a command; the median counts
)

// bench prints the rows of one cluster.
type bench struct {
	*cluster
	options options
	size    setup
	crashes int // so far
	changes int // likewise
}

func measure(ctx context.Context, c *cluster, o options, size setup) error {
	b := &bench{cluster: c, options: o, size: size}
	steps := map[string]func(context.Context) error{
		"start":   b.firstStatus,
		"status":  b.status,
		"lists":   b.lists,
		"idle":    b.idle,
		"crashes": b.crashing,
	}

	fmt.Printf("%s, setup %s, cluster of %d\n", o.binary, o.setup, o.nodes)
	backoff.Sleep(ctx, afterStart)
	printRow("the start and its first seconds", "%d ms", cpuTime(c.leader).Milliseconds())

	for name := range strings.SplitSeq(o.rows, ",") {
		step, ok := steps[name]
		if !ok {
			return fmt.Errorf("unknown row %q", name)
		}
		if name != "start" {
			if err := b.settle(ctx); err != nil {
				return err
			}
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	return b.memory(ctx)
}

// settle waits until the log stands still. After a long stop the leader corrects the deadline of every job.
func (b *bench) settle(ctx context.Context) error {
	for last := uint64(0); ; backoff.Sleep(ctx, 2*time.Second) {
		var status wire.Cluster
		if err := b.call(ctx, http.MethodGet, "/v1/cluster", nil, &status); err != nil {
			return err
		}

		var applied uint64
		for _, n := range status.Nodes {
			applied = max(applied, n.Applied)
		}
		if applied == last {
			return nil
		}
		last = applied
	}
}

func printRow(name, format string, values ...any) {
	fmt.Printf("  %-44s%s\n", name, fmt.Sprintf(format, values...))
}

func (b *bench) firstStatus(ctx context.Context) error {
	node, _, err := b.command(ctx, "status", "-A")
	printRow("status -A soon after a start: node", "%d ms", node.Milliseconds())
	return err
}

func (b *bench) status(ctx context.Context) error {
	for _, line := range []string{"status", "status -A"} {
		node, _, err := b.medians(ctx, line)
		if err != nil {
			return err
		}
		printRow(line+": node", "%d ms", node.Milliseconds())
	}
	return nil
}

func (b *bench) lists(ctx context.Context) error {
	for _, line := range []string{"alive", "owners", "jobs"} {
		node, command, err := b.medians(ctx, line)
		if err != nil {
			return err
		}
		printRow(line+": command and node", "%d ms (node %d ms)", (node + command).Milliseconds(), node.Milliseconds())
	}
	return nil
}

// medians repeats a command. Before each, something changes and some time passes, so that no cache has the response.
func (b *bench) medians(ctx context.Context, line string) (node, command time.Duration, err error) {
	nodes, commands := make([]time.Duration, repeats), make([]time.Duration, repeats)
	for i := range repeats {
		b.changes++
		changed := instance(0, perService+b.changes)
		if err := b.call(ctx, http.MethodPut, "/v1/leases/"+changed.ID, changed.Registration, nil); err != nil {
			return 0, 0, err
		}
		backoff.Sleep(ctx, 2*time.Second)

		nodes[i], commands[i], err = b.command(ctx, strings.Fields(line)...)
		if err != nil {
			return 0, 0, err
		}
	}

	slices.Sort(nodes)
	slices.Sort(commands)
	return nodes[repeats/2], commands[repeats/2], nil
}

// command runs a command of the program, and returns the CPU time of the leader and of the command.
func (b *bench) command(ctx context.Context, args ...string) (node, command time.Duration, err error) {
	cmd := localcluster.Command(b.options.binary, append(args, "--addr", "http://"+b.leader.HTTP, "--timeout", "1m")...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	before := cpuTime(b.leader)
	err = cmd.Run()
	node = cpuTime(b.leader) - before

	// An exit code without a message says that something is down, or that a list is empty.
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && (!exited || stderr.Len() > 0) {
		return 0, 0, fmt.Errorf("%s: %w: %s", args[0], err, &stderr)
	}
	return node, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), ctx.Err()
}

func (b *bench) idle(ctx context.Context) error {
	return b.shares(ctx, "idle", func(context.Context) error { return nil })
}

func (b *bench) crashing(ctx context.Context) error { return b.shares(ctx, "crashes", b.crash) }

// crash ends an instance of the next service as failed, and registers it again.
func (b *bench) crash(ctx context.Context) error {
	service := b.crashes % max(1, b.size.services)
	b.crashes++

	crashed := instance(service, 0)
	path := "/v1/leases/" + crashed.ID + "?ns=" + namespaceOf(service)
	var lease struct{ Epoch uint64 }
	if err := b.call(ctx, http.MethodGet, path, nil, &lease); err == nil {
		if err := b.call(ctx, http.MethodDelete, fmt.Sprintf("%s&failed=true&epoch=%d", path, lease.Epoch), nil, nil); err != nil {
			return err
		}
	}
	return b.call(ctx, http.MethodPut, path, crashed.Registration, nil)
}

// shares prints each node's share of a core while act is called once per second.
func (b *bench) shares(ctx context.Context, name string, act func(context.Context) error) error {
	profiled := make(chan error, 1)
	go func() { profiled <- b.profile(ctx, name) }()

	began := time.Now()
	before := make([]time.Duration, len(b.Nodes))
	for i, n := range b.Nodes {
		before[i] = cpuTime(n)
	}

	for next := began; time.Since(began) < b.options.duration && ctx.Err() == nil; {
		if err := act(ctx); err != nil {
			return err
		}
		next = next.Add(time.Second)
		backoff.Sleep(ctx, time.Until(next))
	}

	for i, n := range b.Nodes {
		share := (cpuTime(n) - before[i]).Seconds() / time.Since(began).Seconds()
		printRow(name+": "+b.role(n), "%.2f %% of a core, %d MB resident", 100*share, memoryMB(n, "VmRSS"))
	}
	return <-profiled
}

func (b *bench) role(n *localcluster.Node) string {
	if n == b.leader {
		return "leader"
	}
	return "follower"
}

// profile writes the leader's CPU profile for the duration of a row, if profiles are wanted.
func (b *bench) profile(ctx context.Context, name string) error {
	if b.options.profiles == "" {
		return nil
	}
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", b.debugAddr, b.options.duration.Seconds())
	profile, err := b.fetch(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.options.profiles, name+".pprof"), profile, 0o600)
}

// memory prints the resident memory, and the leader's live heap, which does not depend on the timing of collections.
func (b *bench) memory(ctx context.Context) error {
	for _, n := range b.Nodes {
		printRow("memory: "+b.role(n), "%d MB resident, %d MB anonymous, %d MB at the peak",
			memoryMB(n, "VmRSS"), memoryMB(n, "RssAnon"), memoryMB(n, "VmHWM"))
	}

	heap, err := b.fetch(ctx, http.MethodGet, "http://"+b.debugAddr+"/debug/pprof/heap?gc=1&debug=1", nil)
	if err != nil {
		return err
	}
	printRow("live heap: leader", "%d MB", numberAfter(heap, "# HeapAlloc =")>>20)
	return nil
}
