// Viewbench measures what a cluster with many services, jobs, owners and incidents costs: the CPU time of status
// and of the lists, the leader's share of a core, and the memory. It starts its own nodes, and needs Linux.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

type options struct {
	binary   string
	setup    string
	data     string
	nodes    int
	port     int
	rows     string
	duration time.Duration
	profiles string
}

func main() {
	var o options
	flag.StringVar(&o.binary, "rollcall", "bin/rollcall", "the program to measure")
	flag.StringVar(&o.setup, "setup", "usual", "what the cluster holds: empty, usual or large")
	flag.StringVar(&o.data, "data", "", "directory that keeps the filled data; it is filled if it does not exist, and measured as a copy")
	flag.IntVar(&o.nodes, "nodes", 1, "size of the cluster")
	flag.IntVar(&o.port, "port", 17900, "first port; each node takes ten")
	flag.StringVar(&o.rows, "rows", "start,status,lists,idle,crashes", "what to measure")
	flag.DurationVar(&o.duration, "duration", time.Minute, "how long to measure idle and crashes")
	flag.StringVar(&o.profiles, "profiles", "", "directory for the leader's CPU profiles of idle and crashes; profiling costs CPU time")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o options) error {
	size, ok := setups[o.setup]
	if !ok {
		return fmt.Errorf("unknown setup %q", o.setup)
	}

	scratch, err := os.MkdirTemp("", "viewbench")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()

	if o.data == "" {
		o.data = filepath.Join(scratch, "filled")
	}
	if _, err := os.Stat(o.data); errors.Is(err, fs.ErrNotExist) {
		if err := createData(ctx, o, size, filepath.Join(scratch, "filling")); err != nil {
			return fmt.Errorf("fill the cluster: %w", err)
		}
	}

	// The crashes add incidents, so each run gets a copy.
	dir := filepath.Join(scratch, "measured")
	if err := os.CopyFS(dir, os.DirFS(o.data)); err != nil {
		return err
	}
	c, err := startCluster(ctx, o, dir)
	if err != nil {
		return err
	}
	defer c.Close()

	return measure(ctx, c, o, size)
}

// createData fills a new cluster in dir, stops it, and copies it to o.data.
func createData(ctx context.Context, o options, size setup, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	c, err := startCluster(ctx, o, dir)
	if err != nil {
		return err
	}
	defer c.Close()

	if err := size.fill(ctx, c); err != nil {
		return err
	}
	c.stop()
	return os.CopyFS(o.data, os.DirFS(dir))
}
