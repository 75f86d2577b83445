package bench

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/loadgen"
)

// report prints the parts that the results of the scenarios share.
type report struct {
	w   io.Writer
	err error // the first error of printing a table
}

// row is a row of a table. A nil row is left out.
type row []string

// printResult prints a result as JSON or as text.
func printResult[R any](w io.Writer, asJSON bool, result R, print func(*report, R)) error {
	if asJSON {
		return render.PrintJSON(w, result)
	}
	p := &report{w: w}
	print(p, result)
	return p.err
}

func (p *report) printf(format string, args ...any) { fmt.Fprintf(p.w, format, args...) }

// note prints a line about a count, unless that is 0. The format takes it as %s.
func (p *report) note(count int64, format string) {
	if count > 0 {
		p.printf(format, num(count))
	}
}

func (p *report) table(columns row, rows ...row) {
	t := render.NewTable(p.w, columns...)
	for _, cells := range rows {
		if cells != nil {
			t.AddRow(cells...)
		}
	}
	p.err = cmp.Or(p.err, t.Print())
}

// latencies prints an empty line and a table of percentiles.
func (p *report) latencies(title string, rows ...row) {
	p.printf("\n")
	p.table(row{title, "P50", "P90", "P99", "P99.9", "P99.99", "MAX"}, rows...)
}

func latencyRow(name string, l loadgen.Latency) row {
	return row{name, formatMS(l.P50), formatMS(l.P90), formatMS(l.P99), formatMS(l.P999), formatMS(l.P9999), formatMS(l.Max)}
}

// figure is one figure of one run.
type figure struct {
	name, format string
	value        float64
}

func rateFigures(what string, perSecond float64, failed int64, l loadgen.Latency) []figure {
	return []figure{
		{what + " a second", "%.0f", perSecond},
		{"errors", "%.0f", float64(failed)},
		{"p50", "%.2f ms", l.P50},
		{"p99", "%.2f ms", l.P99},
		{"p99.9", "%.2f ms", l.P999},
		{"max", "%.2f ms", l.Max},
	}
}

// printRuns prints the median, the least and the greatest value of each figure, if
// there were several runs.
func printRuns[R any](p *report, runs []R, figuresOf func(R) []figure) {
	if len(runs) == 0 {
		return
	}
	var rows []row
	for i, f := range figuresOf(runs[0]) {
		var values []float64
		for _, run := range runs {
			values = append(values, figuresOf(run)[i].value)
		}
		all := loadgen.RangeOf(values)
		rows = append(rows, row{f.name, fmt.Sprintf(f.format, all.Median), fmt.Sprintf(f.format, all.Least), fmt.Sprintf(f.format, all.Most)})
	}
	p.printf("\n")
	p.table(row{fmt.Sprintf("OF %d RUNS", len(runs)), "MEDIAN", "LEAST", "MOST"}, rows...)
}

// runsText says that the figures are medians, if there were several runs.
func runsText(n int) string { return when(n > 0, fmt.Sprintf("; medians of %d runs", n)) }

// usage prints the CPU time and the memory that the nodes and the driver used.
func (p *report) usage(u loadgen.Usage) {
	var rows []row
	for _, n := range u.Nodes {
		rows = append(rows, when(n.Error == "", usageRow(n.Endpoint, n.Used)))
	}
	rows = append(rows, when(len(u.Nodes) > 1, usageRow("all nodes", u.All)), usageRow("this driver", u.Driver))
	p.printf("\n")
	p.table(row{"NODE", "CPU", "A REQUEST", "RESIDENT", "GREW BY", "HEAP", "RAFT ENTRIES"}, rows...)
	for _, n := range u.Nodes {
		if n.Error != "" {
			p.printf("the usage of %s is not known: %s\n", n.Endpoint, render.Printable(n.Error))
		}
	}
}

func usageRow(name string, u loadgen.Used) row {
	return row{
		name, formatFigure("%.1f %%", u.CPUPercent, 1), formatFigure("%.2f µs", u.CPUMicros, 1), formatFigure("%.1f MB", u.Resident, 1e6),
		formatFigure("%.1f MB", u.ResidentGrew, 1e6), formatFigure("%.1f MB", u.Heap, 1e6), formatFigure("%.0f/s", u.RaftEntriesPerS, 1),
	}
}

// openLoop says how well the driver kept the schedule of --rate, if there was
// one.
func (p *report) openLoop(o *loadgen.OpenLoop) {
	if o == nil {
		return
	}
	p.printf("\nopen loop: %s requests a second were due, %s were acknowledged; latency counts from the time when a request was due\n",
		num(o.OfferedPerS), num(o.AchievedPerS))
	p.printf("%s requests waited for their connection; the driver itself was late by %s at p50, %s at p99, %s at most\n",
		num(o.Waited), formatMS(o.Behind.P50), formatMS(o.Behind.P99), formatMS(o.Behind.Max))
	if o.Overtaxed() {
		p.printf("THE SCHEDULE WAS NOT KEPT: %s of %s requests were never sent; raise --workers or lower --rate\n", num(o.Unsent), num(o.Due))
	}
	if o.Late() {
		p.printf("THE DRIVER WAS LATE: this machine is too busy for the schedule, so part of the latency is the driver's\n")
	}
}

func (p *report) errorCodes(codes map[string]int64) {
	for _, code := range slices.Sorted(maps.Keys(codes)) {
		p.printf("errors with code %s: %s\n", render.Printable(code), num(codes[code]))
	}
}

// ending prints the lines that end a report.
func (p *report) ending(codes map[string]int64, leasesLeft int, interrupted bool) {
	p.errorCodes(codes)
	if leasesLeft > 0 {
		p.printf("%d leases were not ended and end after their TTL\n", leasesLeft)
	}
	if interrupted {
		p.printf("the run was ended early\n")
	}
}

const barWidth = 40

func (p *report) distribution(bins []loadgen.Bin) {
	most := int64(0)
	for _, b := range bins {
		most = max(most, b.Count)
	}
	if most == 0 {
		return
	}
	p.printf("\nrequests by latency, up to\n")
	for _, b := range bins {
		length := int((b.Count*barWidth + most - 1) / most)
		bar := strings.Repeat("#", length) + strings.Repeat(" ", barWidth-length)
		p.printf("%14s  %s  %s\n", formatMS(b.UpToMS), bar, num(b.Count))
	}
}

// when returns v if the condition holds, and otherwise an empty text or a nil row.
func when[T string | row](condition bool, v T) (none T) {
	if condition {
		return v
	}
	return none
}

// num formats the integer part of a number with commas between thousands.
func num[N int | int64 | float64](n N) string { return humanize.Comma(int64(n)) }

// formatMS formats milliseconds with three significant digits.
func formatMS(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f ms", v)
	case v >= 10:
		return fmt.Sprintf("%.1f ms", v)
	default:
		return fmt.Sprintf("%.2f ms", v)
	}
}

func formatMB(n float64) string { return fmt.Sprintf("%.1f MB", n/1e6) }

// formatFigure formats a figure, divided by unit. It returns "" if the figure is not
// known.
func formatFigure(format string, figure *float64, unit float64) string {
	if figure == nil {
		return ""
	}
	return fmt.Sprintf(format, *figure/unit)
}
