//go:build linux

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/clientsdk"
)

const (
	rowBudget  = 700 * time.Millisecond // a row that has taken so long at one size is not repeated
	runTimeout = 3 * time.Minute
)

// cost is what one run has taken. The nodes' CPU time includes their idle work during the run.
type cost struct{ caller, nodes, wall time.Duration }

func (c cost) cpu() time.Duration { return c.caller + c.nodes }

// measure runs a row a few times, and returns the run with the median CPU time.
func (c *cluster) measure(ctx context.Context, r row) (cost, error) {
	runOnce := c.runCommand
	if r.client != "" {
		runOnce = c.runClient
	}

	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()

	var costs []cost
	began := time.Now()
	for len(costs) < c.repeats && time.Since(began) < rowBudget {
		c.runs++
		one, err := runOnce(ctx, r, len(costs))
		if err != nil {
			return cost{}, err
		}
		costs = append(costs, one)
	}

	slices.SortFunc(costs, func(a, b cost) int { return int(a.cpu() - b.cpu()) })
	return costs[(len(costs)-1)/2], nil
}

// startMeter returns a function that returns the nodes' CPU time and the wall time since this call.
func (c *cluster) startMeter() func() cost {
	before := c.cpuOfNodes()
	began := time.Now()
	return func() cost { return cost{wall: time.Since(began), nodes: c.cpuOfNodes() - before} }
}

func (c *cluster) cpuOfNodes() (sum time.Duration) {
	for _, n := range c.nodes.Nodes {
		sum += cpuOf(n.PID())
	}
	return sum
}

// cpuOf returns the CPU time of a process in nanoseconds, where /proc has only ticks of 10 ms. It
// returns 0 if the process is gone.
func cpuOf(pid int) time.Duration {
	clock := int32(^pid<<3 | 2) // see clock_getcpuclockid(3)

	var t unix.Timespec
	_ = unix.ClockGettime(clock, &t)
	return time.Duration(t.Nano())
}

// runCommand runs the line of a row once, between its lines before and after.
func (c *cluster) runCommand(ctx context.Context, r row, run int) (cost, error) {
	values, err := c.newValues(run)
	if err != nil {
		return cost{}, err
	}
	if err := c.runLines(ctx, r.before, values); err != nil {
		return cost{}, err
	}

	var out bytes.Buffer
	cmd := c.command(ctx, values.expand(r.line))
	cmd.Stdin = strings.NewReader(values.expand(r.input))
	switch {
	case r.untilOut:
		cmd.Stdout = &interrupter{cmd: cmd, lines: c.size}
	case len(r.after) > 0:
		cmd.Stdout = &out
	}

	stop := c.startMeter()
	err = cmd.Run()
	measured := stop()
	if err != nil && cmd.ProcessState.ExitCode() != r.mayExit {
		return cost{}, explain(cmd, err)
	}

	measured.caller = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	values.addMembers(out.Bytes())
	return measured, c.runLines(ctx, r.after, values)
}

func (c *cluster) runLines(ctx context.Context, lines []string, values values) error {
	for _, line := range lines {
		out, err := c.output(ctx, values.expand(line))
		if err != nil {
			return err
		}
		values.addMembers(out)
	}
	return c.awaitReplicas(ctx)
}

// awaitReplicas waits until each node has applied all writes, so that the next run finds them and does not pay for them.
func (c *cluster) awaitReplicas(ctx context.Context) error {
	for _, client := range c.nodeClients {
		if _, err := client.Lease(ctx, deepMailbox, clientsdk.Linearizable); err != nil {
			return err
		}
	}
	return nil
}

// interrupter is the output of a command. It sends SIGINT after so many lines.
type interrupter struct {
	cmd   *exec.Cmd
	lines int
}

func (w *interrupter) Write(text []byte) (int, error) {
	wasWaiting := w.lines > 0
	w.lines -= bytes.Count(text, []byte("\n"))
	if wasWaiting && w.lines <= 0 {
		return len(text), w.cmd.Process.Signal(os.Interrupt)
	}
	return len(text), nil
}

// values are what the names in braces stand for in one run; see row.
type values map[string]string

func (c *cluster) newValues(run int) (values, error) {
	var people []string
	for i := range max(c.size/100, 1) {
		people = append(people, personName(i))
	}

	v := values{
		"new":      c.newName(),
		"run":      strconv.Itoa(run % (c.size / minSize)),
		"node":     c.endpoints[0],
		"instance": instanceID(0),
		"people":   strings.Join(people, " "),
		"key":      "ticket.pem",
	}
	return v, c.writeTicketKey(v["key"])
}

func (c *cluster) newName() string { return fmt.Sprint("run-", c.runs) }

// addMembers adds the members of an output, if it is a JSON object.
func (v values) addMembers(output []byte) {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(output, &members)

	for name, value := range members {
		v[name] = strings.Trim(string(value), `"`)
	}
}

func (v values) expand(line string) string {
	for name, value := range v {
		line = strings.ReplaceAll(line, "{"+name+"}", value)
	}
	return line
}

// runClient runs one call of a client in a new process. The process prints a line when it is
// prepared, and waits for a line. It then does the work, prints a line, and ends with its input.
func (c *cluster) runClient(ctx context.Context, r row, _ int) (cost, error) {
	cmd, err := c.clientProgram(ctx, r)
	if err != nil {
		return cost{}, err
	}

	in, err := cmd.StdinPipe()
	if err != nil {
		return cost{}, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return cost{}, err
	}

	stop := c.startMeter()
	if err := cmd.Start(); err != nil {
		return cost{}, err
	}

	lines := bufio.NewScanner(out)
	lines.Scan()
	var preparation time.Duration
	if r.call != "start" {
		preparation = cpuOf(cmd.Process.Pid)
		stop = c.startMeter()
	}

	_, _ = io.WriteString(in, "go\n") // Wait reports a program that has failed
	lines.Scan()
	measured := stop()
	measured.caller = cpuOf(cmd.Process.Pid) - preparation

	in.Close()
	return measured, explain(cmd, cmd.Wait())
}

func (c *cluster) clientProgram(ctx context.Context, r row) (*exec.Cmd, error) {
	const clients = "internal/tools/breadth/clients/"
	args := []string{r.call, c.newName(), strconv.Itoa(c.size / minSize), strconv.FormatInt(c.renewFor.Milliseconds(), 10)}

	switch r.client {
	case "Python":
		cmd := c.program(ctx, "python3", slices.Concat([]string{clients + "client.py"}, args)...)
		cmd.Env = append(cmd.Env, "PYTHONPATH=clientsdk/python/src")
		return cmd, nil
	case "JS":
		return c.program(ctx, "node", slices.Concat([]string{clients + "client.mjs"}, args)...), nil
	default:
		self, err := os.Executable()
		return c.program(ctx, self, slices.Concat([]string{goClientArg}, args)...), err
	}
}
