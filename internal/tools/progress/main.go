// Command progress runs go test, and shows how far it is. By itself, go test prints nothing while
// it compiles, and holds back every result until all earlier packages have ended.
//
// Usage: progress FLAG... PACKAGE...
//
// The arguments go to go test. Each package starts with "./", and no other argument does.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// statusInterval is the longest time without output.
const statusInterval = 10 * time.Second

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run fails if go test does.
func run(ctx context.Context, args []string, out io.Writer) error {
	packages, err := countPackages(ctx, args)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "testing %d packages\n", packages)
	d := newDisplay(out, packages)
	d.verbose = slices.Contains(args, "-v")

	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	readErr := d.follow(events)
	if err := errors.Join(cmd.Wait(), readErr); err != nil {
		// The output of the failed tests may have scrolled away.
		return fmt.Errorf("%sgo test: %w", strings.Join(d.failed, ""), err)
	}
	return nil
}

// countPackages returns how many of the packages in args have tests.
func countPackages(ctx context.Context, args []string) (int, error) {
	list := []string{"list", "-e", "-find", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}"}
	for _, arg := range args {
		if strings.HasPrefix(arg, "./") {
			list = append(list, arg)
		}
	}

	cmd := exec.CommandContext(ctx, "go", list...)
	cmd.Stderr = os.Stderr
	paths, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("go list: %w", err)
	}
	return len(strings.Fields(string(paths))), nil
}
