package bench

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/tools/loadgen"
)

const runsUsage = "how often to measure, 1 to 100; with several runs the figures are medians"

// figure holds the values of one figure in several runs.
type figure struct {
	name   string
	format string
	values []float64 // sorted
}

func newFigure[R any](name string, runs []R, value func(R) float64, format string) figure {
	f := figure{name: name, format: format}
	for _, r := range runs {
		f.values = append(f.values, value(r))
	}
	slices.Sort(f.values)
	return f
}

func latencyFigures[R any](runs []R, of func(R) loadgen.Latency) []figure {
	return []figure{
		newFigure("p50", runs, func(r R) float64 { return of(r).P50 }, "%.2f ms"),
		newFigure("p99", runs, func(r R) float64 { return of(r).P99 }, "%.2f ms"),
		newFigure("p99.9", runs, func(r R) float64 { return of(r).P999 }, "%.2f ms"),
		newFigure("max", runs, func(r R) float64 { return of(r).Max }, "%.2f ms"),
	}
}

// printRuns prints the median, the least and the greatest value of each figure, if
// there were several runs.
func printRuns(w io.Writer, figures []figure) error {
	if len(figures[0].values) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	t := render.NewTable(w, fmt.Sprintf("OF %d RUNS", len(figures[0].values)), "MEDIAN", "LEAST", "MOST")
	for _, f := range figures {
		n := len(f.values)
		t.AddRow(f.name, fmt.Sprintf(f.format, f.values[(n-1)/2]), fmt.Sprintf(f.format, f.values[0]), fmt.Sprintf(f.format, f.values[n-1]))
	}
	return t.Print()
}

// runsText says that the figures are medians, if there were several runs.
func runsText(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; medians of %d runs", n)
}

// printUsage prints what processor time and memory the nodes and the driver used.
func printUsage(w io.Writer, u loadgen.Usage) error {
	fmt.Fprintln(w)
	t := render.NewTable(w, "NODE", "CPU", "A REQUEST", "RESIDENT", "GREW BY", "HEAP", "RAFT ENTRIES")
	for _, n := range u.Nodes {
		if n.Error == "" {
			addUsageRow(t, n.Endpoint, n.Used)
		}
	}
	if len(u.Nodes) > 1 {
		addUsageRow(t, "all nodes", u.All)
	}
	addUsageRow(t, "this driver", u.Driver)
	if err := t.Print(); err != nil {
		return err
	}
	for _, n := range u.Nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "the usage of %s is not known: %s\n", n.Endpoint, render.Printable(n.Error))
		}
	}
	return nil
}

func addUsageRow(t *render.Table, name string, u loadgen.Used) {
	t.AddRow(name, formatFigure("%.1f %%", u.CPUPercent, 1), formatFigure("%.2f µs", u.CPUMicros, 1), formatFigure("%.1f MB", u.Resident, 1e6),
		formatFigure("%.1f MB", u.ResidentGrew, 1e6), formatFigure("%.1f MB", u.Heap, 1e6), formatFigure("%.0f/s", u.RaftEntriesPerS, 1))
}

// formatFigure formats a figure, divided by unit. It returns "" if the figure is not
// known.
func formatFigure(format string, figure *float64, unit float64) string {
	if figure == nil {
		return ""
	}
	return fmt.Sprintf(format, *figure/unit)
}

// newLatencyTable returns a table of percentiles; addLatencyRow adds its rows.
func newLatencyTable(w io.Writer, title string) *render.Table {
	return render.NewTable(w, title, "P50", "P90", "P99", "P99.9", "P99.99", "MAX")
}

func addLatencyRow(t *render.Table, name string, l loadgen.Latency) {
	t.AddRow(name, formatMS(l.P50), formatMS(l.P90), formatMS(l.P99), formatMS(l.P999), formatMS(l.P9999), formatMS(l.Max))
}

// printOpenLoop says how well the driver kept the schedule of --rate, if there was
// one.
func printOpenLoop(w io.Writer, o *loadgen.OpenLoop) {
	if o == nil {
		return
	}
	fmt.Fprintf(w, "\nopen loop: %s requests a second were due, %s were acknowledged; latency counts from the time when a request was due\n",
		formatNumber(int64(o.OfferedPerS)), formatNumber(int64(o.AchievedPerS)))
	fmt.Fprintf(w, "%s requests waited for their connection; the driver itself was late by %s at p50, %s at p99, %s at most\n",
		formatNumber(o.Waited), formatMS(o.Behind.P50), formatMS(o.Behind.P99), formatMS(o.Behind.Max))
	if o.Overtaxed() {
		fmt.Fprintf(w, "THE SCHEDULE WAS NOT KEPT: %s of %s requests were never sent; raise --workers or lower --rate\n", formatNumber(o.Unsent), formatNumber(o.Due))
	}
	if o.Late() {
		fmt.Fprintln(w, "THE DRIVER WAS LATE: this machine is too busy for the schedule, so part of the latency is the driver's")
	}
}

// lineInterval is how often progress is printed as a line if there is no terminal.
const lineInterval = 2 * time.Second

// progress prints the progress of a run: as a bar on a terminal, elsewhere as a line
// every lineInterval. The driver calls update from one goroutine.
type progress struct {
	w        io.Writer
	terminal bool

	phase string
	bar   *progressbar.ProgressBar
	last  time.Duration // how old the phase was when the last line was printed
	whole bool          // the line for the end of the phase was printed
}

func newProgress(w io.Writer, terminal bool) *progress { return &progress{w: w, terminal: terminal} }

func (p *progress) update(now loadgen.Progress) {
	if now.Phase != p.phase {
		p.finish()
		p.phase, p.last, p.whole = now.Phase, 0, false
	}
	if p.terminal {
		p.drawBar(now)
		return
	}
	whole := now.Total > 0 && now.Done == now.Total
	if whole && !p.whole || now.Elapsed-p.last >= lineInterval {
		p.last, p.whole = now.Elapsed, whole
		fmt.Fprintln(p.w, progressLine(now))
	}
}

func (p *progress) drawBar(now loadgen.Progress) {
	if p.bar == nil {
		p.bar = progressbar.NewOptions64(100,
			progressbar.OptionSetWriter(p.w), progressbar.OptionSetWidth(30), progressbar.OptionSetPredictTime(false),
			progressbar.OptionSetElapsedTime(false), progressbar.OptionClearOnFinish())
	}
	p.bar.Describe(progressLine(now))
	_ = p.bar.Set(progressPercent(now)) // an error could only be printed on the same terminal
}

// finish removes the bar, so that the next output begins on a line of its own.
func (p *progress) finish() {
	if p.bar != nil {
		_ = p.bar.Finish()
		p.bar = nil
	}
}

func progressPercent(now loadgen.Progress) int {
	done := 0.0
	switch {
	case now.Total > 0:
		done = float64(now.Done) / float64(now.Total)
	case now.Of > 0:
		done = float64(now.Elapsed) / float64(now.Of)
	}
	return int(100 * min(max(done, 0), 0.99)) // 100 % would end the bar before the phase has ended
}

func progressLine(now loadgen.Progress) string {
	rate := 0.0
	if now.Elapsed > 0 {
		rate = float64(now.Done) / now.Elapsed.Seconds()
	}
	of := fmt.Sprintf("%.0f of %.0f s", now.Elapsed.Seconds(), now.Of.Seconds())
	if now.Total > 0 {
		of = fmt.Sprintf("%d of %d", now.Done, now.Total)
	}
	line := fmt.Sprintf("%-8s  %s, %.0f/s", now.Phase, of, rate)
	if now.Held > 0 {
		line = fmt.Sprintf("%-8s  %s, %d held", now.Phase, of, now.Held)
	}
	if now.Failed > 0 {
		line += fmt.Sprintf(", %d errors", now.Failed)
	}
	return line
}
