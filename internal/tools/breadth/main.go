//go:build linux

// Command breadth measures each command of rollcall and the main calls of each client, on a small
// cluster and on one with ten times the data. It shows the costs that grow faster than the work.
// bench-breadth.sh runs it in the root of the checkout.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// growth is how many times larger the second cluster is than the first.
const growth = 10

type options struct {
	binary   string
	selected *regexp.Regexp
	sizes    []int
	repeats  int           // most runs of a row at one size
	renewFor time.Duration // how long the clients keep their leases in the rows "renew"
	page     string
	hold     bool
}

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)

	var err error
	if len(os.Args) > 1 && os.Args[1] == goClientArg {
		err = runGoClient(ctx, os.Args[2:])
	} else {
		err = run(ctx)
	}

	stop()
	if err != nil {
		log.Fatal("breadth: ", err)
	}
}

func parseFlags() (o options, err error) {
	flag.StringVar(&o.binary, "rollcall", "bin/rollcall", "the program, for the nodes and the commands")
	flag.StringVar(&o.page, "page", "", "rewrite the table in this page")
	flag.BoolVar(&o.hold, "hold", false, "keep the large cluster until Ctrl-C, and print its settings")
	pattern := flag.String("run", "", "measure only the rows whose names match this regular expression")
	size := flag.Int("size", 1000, "instances of the largest service in the small cluster")
	tiny := flag.Bool("tiny", false, "run each row once on a tiny cluster, to see that it works")
	flag.Parse()

	o.sizes = []int{*size, growth * *size}
	o.repeats = 3
	o.renewFor = 2 * time.Second
	if *tiny {
		o.sizes = []int{minSize}
		o.repeats = 1
		o.renewFor = 0
	}

	if *size < minSize || growth**size > maxSize {
		return o, fmt.Errorf("-size %d: want %d to %d", *size, minSize, maxSize/growth)
	}
	if o.page != "" && (*tiny || *pattern != "") {
		return o, errors.New("-page needs all rows at both sizes")
	}
	if o.binary, err = filepath.Abs(o.binary); err != nil {
		return o, err
	}

	o.selected, err = regexp.Compile(*pattern)
	return o, err
}

func run(ctx context.Context) error {
	o, err := parseFlags()
	if err != nil {
		return err
	}

	var results []result
	for _, r := range slices.Concat(commandRows, clientRows()) {
		if o.selected.MatchString(r.name) {
			results = append(results, result{row: r})
		}
	}
	if len(results) == 0 {
		return fmt.Errorf("no row matches %q", o.selected)
	}

	for _, size := range o.sizes {
		if err := measureAt(ctx, o, size, results); err != nil {
			return fmt.Errorf("size %d: %w", size, err)
		}
	}

	if len(o.sizes) == 1 {
		fmt.Println("rows that work:", len(results))
		return nil
	}
	if err := printResults(os.Stdout, results); err != nil || o.page == "" {
		return err
	}
	return rewritePage(o.page, results)
}

// measureAt starts and fills a cluster, and adds the cost of each row to its result.
func measureAt(ctx context.Context, o options, size int, results []result) error {
	dir, err := os.MkdirTemp("", "breadth")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	c, err := startCluster(ctx, o, dir, size)
	if err != nil {
		return err
	}
	defer c.close()

	log.Printf("filling a cluster of size %d", size)
	if err := c.fill(ctx); err != nil {
		return err
	}

	var failures []error
	for i := range results {
		r := &results[i]
		measured, err := c.measure(ctx, r.row)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", r.name, err))
		}
		log.Printf("%-24s %s", r.name, formatCost(measured))
		r.costs = append(r.costs, measured)
	}

	if o.hold && size == slices.Max(o.sizes) {
		c.printSettings()
		<-ctx.Done()
	}
	return errors.Join(failures...)
}
