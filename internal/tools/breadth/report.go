//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	beginMarker = "<!-- breadth:begin -->\n"
	endMarker   = "<!-- breadth:end -->"

	// steepRatio is the growth of CPU time above which a row is marked. It leaves room for noise.
	steepRatio = 1.3 * growth

	// The page sums up the commands that take less CPU time than this in the large cluster.
	cheapCommand = 100 * time.Millisecond
)

// result is a row with its costs in the small and in the large cluster.
type result struct {
	row
	costs []cost
}

func (r result) small() cost { return r.costs[0] }

func (r result) large() cost { return r.costs[1] }

func (r result) cpuRatio() float64 { return float64(r.large().cpu()) / float64(r.small().cpu()) }

func (r result) wallRatio() float64 { return float64(r.large().wall) / float64(r.small().wall) }

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.0f", d.Seconds()*1000) }

// printResults prints all figures of all rows.
func printResults(w io.Writer, results []result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "ms\tsmall: caller\tnodes\twall\tlarge: caller\tnodes\twall\tratio: CPU\twall\t")

	for _, r := range results {
		fmt.Fprint(t, r.name, "\t")
		for _, c := range r.costs {
			fmt.Fprintf(t, "%s\t%s\t%s\t", milliseconds(c.caller), milliseconds(c.nodes), milliseconds(c.wall))
		}

		fmt.Fprintf(t, "%.1f\t%.1f\t", r.cpuRatio(), r.wallRatio())
		if r.cpuRatio() > steepRatio {
			fmt.Fprint(t, "  grows faster than the data")
		}
		fmt.Fprintln(t)
	}
	return t.Flush()
}

// rewritePage replaces the text between the markers of a page.
func rewritePage(path string, results []result) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	before, rest, _ := strings.Cut(string(page), beginMarker)
	_, after, found := strings.Cut(rest, endMarker)
	if !found {
		return fmt.Errorf("%s lacks the markers of the table", path)
	}

	tables := formatCommands(results) + "\n" + formatClients(results)
	return os.WriteFile(path, []byte(before+beginMarker+tables+endMarker+after), 0o644)
}

// formatCommands returns a table with a line for each costly command, and one for the median of the others.
func formatCommands(results []result) string {
	commands := slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.client != "" })
	slices.SortStableFunc(commands, func(a, b result) int { return int(b.large().cpu() - a.large().cpu()) })

	var table strings.Builder
	table.WriteString("| command | small | large | ratio |\n| --- | --- | --- | --- |\n")
	addLine := func(name string, r result) {
		fmt.Fprintf(&table, "| %s | %s | %s | %.1f |\n", name, formatCost(r.small()), formatCost(r.large()), r.cpuRatio())
	}

	for len(commands) > 0 && commands[0].large().cpu() >= cheapCommand {
		addLine("`"+commands[0].name+"`", commands[0])
		commands = commands[1:]
	}
	if len(commands) > 0 {
		addLine(fmt.Sprintf("the median of %d cheaper ones", len(commands)), commands[len(commands)/2])
	}
	return table.String()
}

// formatClients returns a table with a line for each call, and a column for each client.
func formatClients(results []result) string {
	var table strings.Builder
	table.WriteString("| call, large; ratio | Go | Python | JavaScript |\n| --- | --- | --- | --- |")

	call := ""
	for _, r := range results {
		if r.client == "" {
			continue
		}
		if r.call != call {
			call = r.call
			fmt.Fprintf(&table, "\n| %s |", call)
		}
		fmt.Fprintf(&table, " %s; %.1f |", formatCost(r.large()), r.cpuRatio())
	}
	return table.String() + "\n"
}

func formatCost(c cost) string {
	return fmt.Sprintf("%s+%s (%s)", milliseconds(c.caller), milliseconds(c.nodes), milliseconds(c.wall))
}
