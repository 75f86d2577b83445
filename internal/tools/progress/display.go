package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"
)

// An event is a line of go test -json; see go doc cmd/test2json, and go help buildjson.
type event struct {
	Action  string
	Package string
	Test    string // empty for the package as a whole
	Output  string
}

// summaryLines is how much of a failed test's output the summary repeats. It is the end, where the cause is.
const summaryLines = 12

// A display prints the result of each package when it ends, and the output of each test that fails.
type display struct {
	out      io.Writer
	began    time.Time
	packages int  // that have tests
	verbose  bool // print the output of every test as it comes

	running map[string][]event // the output of each package, without that of tests that passed
	ended   int                // packages
	passed  int                // top-level tests
	failed  []string           // the summary of each top-level test, or package that failed without naming one
}

func newDisplay(out io.Writer, packages int) *display {
	return &display{out: out, began: time.Now(), packages: packages, running: map[string][]event{}}
}

// follow shows the events until they end, and a status line at every statusInterval.
func (d *display) follow(events io.Reader) error {
	lines := make(chan []byte, 256)
	var err error // set before lines is closed
	go func() {
		defer close(lines)
		scanner := bufio.NewScanner(events)
		scanner.Buffer(nil, math.MaxInt)
		for scanner.Scan() {
			lines <- bytes.Clone(scanner.Bytes())
		}
		err = scanner.Err()
	}()

	ticker := time.NewTicker(statusInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			d.printStatus()
		case line, more := <-lines:
			if !more {
				return err
			}
			var e event
			if json.Unmarshal(line, &e) != nil {
				e = event{Output: string(line) + "\n"}
			}
			d.handle(e)
		}
	}
}

func (d *display) handle(e event) {
	ends := e.Action == "pass" || e.Action == "skip" || e.Action == "fail"
	switch {
	case e.Package == "": // from the compiler
		fmt.Fprint(d.out, e.Output)
	case e.Action == "run" && d.running[e.Package] == nil:
		d.running[e.Package] = []event{}
	case e.Action == "output" && d.verbose && e.Test != "":
		fmt.Fprint(d.out, e.Output)
	case e.Action == "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			d.running[e.Package] = append(d.running[e.Package], e)
		}
	case ends && e.Test != "":
		d.endTest(e)
	case ends:
		d.endPackage(e)
	}
}

func (d *display) endTest(e event) {
	topLevel := !strings.Contains(e.Test, "/")
	if e.Action == "fail" {
		if topLevel {
			d.reportFailure(e.Package, e.Test)
		}
		return
	}

	d.running[e.Package] = slices.DeleteFunc(d.running[e.Package], func(line event) bool { return line.Test == e.Test })
	if topLevel && e.Action == "pass" {
		d.passed++
	}
}

// reportFailure prints the output of a test and its subtests, and keeps its end for the summary.
func (d *display) reportFailure(pkg, test string) {
	var output []string
	d.running[pkg] = slices.DeleteFunc(d.running[pkg], func(line event) bool {
		belongs := strings.HasPrefix(line.Test+"/", test+"/")
		if belongs {
			output = append(output, line.Output)
		}
		return belongs
	})
	fmt.Fprint(d.out, strings.Join(output, ""))

	end := output[max(0, len(output)-summaryLines):]
	d.failed = append(d.failed, fmt.Sprintln("FAIL", pkg, test)+strings.Join(end, ""))
}

func (d *display) endPackage(e event) {
	output := d.running[e.Package]
	delete(d.running, e.Package)

	switch {
	case e.Action == "fail":
		// What is left belongs to the package, or to tests that a panic or a timeout cut short.
		for _, line := range output {
			fmt.Fprint(d.out, line.Output)
		}
		if !slices.ContainsFunc(d.failed, func(line string) bool { return strings.HasPrefix(line, "FAIL "+e.Package+" ") }) {
			d.failed = append(d.failed, fmt.Sprintln("FAIL", e.Package))
		}
		d.ended++
	case len(output) > 0 && strings.HasPrefix(output[len(output)-1].Output, "ok"): // else it has no tests
		fmt.Fprint(d.out, output[len(output)-1].Output)
		d.ended++
	}
}

func (d *display) printStatus() {
	doing := "compiling"
	if len(d.running) > 0 {
		var names []string
		for _, pkg := range slices.Sorted(maps.Keys(d.running)) {
			names = append(names, path.Base(pkg))
		}
		doing = "running " + strings.Join(names, ", ")
	}
	fmt.Fprintf(d.out, "... %v: %d of %d packages done, %d tests passed, %d failed; %s\n",
		time.Since(d.began).Round(time.Second), d.ended, d.packages, d.passed, len(d.failed), doing)
}
