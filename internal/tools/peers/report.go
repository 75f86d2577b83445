package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// unknown is the value of a figure that was not measured.
var unknown = math.NaN()

// report holds the samples of all rounds.
type report struct {
	workloads []*workload
	facts     []string // date, machine and versions
	samples   map[*entry][]sample
	errors    map[*entry]error // the first error of each entry

	progress io.Writer
}

// newReport selects the workloads and entries that the options name.
func newReport(ctx context.Context, o options, now time.Time) *report {
	r := &report{samples: make(map[*entry][]sample), errors: make(map[*entry]error), progress: io.Discard, facts: facts(ctx, o, now)}
	for _, w := range workloads() {
		if slices.Contains(o.workloads, w.name) {
			w.entries = slices.DeleteFunc(w.entries, func(e *entry) bool {
				return e.peer != machinePeer && !slices.Contains(o.peers, e.peer.name)
			})
			r.workloads = append(r.workloads, w)
		}
	}
	return r
}

// measure measures an entry and keeps the sample or the error.
func (r *report) measure(e *entry, w *workload, measureEntry func() (sample, error)) {
	began := time.Now()
	got, err := measureEntry()
	if err == nil && len(got) != len(w.columns) {
		err = fmt.Errorf("%w: %d figures for %d columns", errAnswer, len(got), len(w.columns))
	}
	if err != nil {
		r.addError(e, err)
		return
	}
	r.samples[e] = append(r.samples[e], got)
	fmt.Fprintf(r.progress, "%8.1fs  %s: %s\n", time.Since(began).Seconds(), e.label, w.columns[0].format(got[0]))
}

func (r *report) addError(e *entry, err error) {
	if r.errors[e] == nil {
		r.errors[e] = err
	}
	fmt.Fprintf(r.progress, "          %s: %v\n", e.label, err)
}

// failure returns an error that names every entry that could not be measured.
func (r *report) failure() error {
	var all error
	for _, w := range r.workloads {
		for _, e := range w.entries {
			if err := r.errors[e]; err != nil {
				all = errors.Join(all, fmt.Errorf("%w: %s: %s: %w", errPartial, w.name, e.label, err))
			}
		}
	}
	return all
}

// sortedFigures returns the figures of one column over all rounds.
func sortedFigures(samples []sample, column int) []float64 {
	var out []float64
	for _, s := range samples {
		out = append(out, s[column])
	}
	slices.Sort(out)
	return out
}

// median returns the median of sorted figures, or unknown if there are none.
func median(sorted []float64) float64 {
	n := len(sorted)
	if n == 0 {
		return unknown
	}
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// markers returns the two lines of the page between which the tables of a section stand.
func markers(section string) (begin, end string) {
	return "<!-- " + section + ":begin -->", "<!-- " + section + ":end -->"
}

var errMarkers = errors.New("lacks the markers")

// markdown returns the report as the text of a page.
func (r *report) markdown() string {
	var out strings.Builder
	for _, fact := range r.facts {
		fmt.Fprintf(&out, "- %s\n", fact)
	}
	for _, w := range r.workloads {
		if len(w.entries) > 0 {
			r.writeTable(&out, w)
		}
	}
	return out.String()
}

func (r *report) writeTable(out *strings.Builder, w *workload) {
	fmt.Fprintf(out, "\n### %s\n\n%s\n\n|", w.title, w.description())
	for _, c := range w.columns {
		fmt.Fprintf(out, " | %s", c.title)
	}
	fmt.Fprintf(out, " | what a response means |\n|%s\n", strings.Repeat(" --- |", len(w.columns)+2))
	for _, e := range w.entries {
		fmt.Fprintf(out, "| %s |", e.label)
		for i, c := range w.columns {
			fmt.Fprintf(out, " %s |", formatCell(sortedFigures(r.samples[e], i), c, i == 0))
		}
		fmt.Fprintf(out, " %s |\n", e.means)
	}
}

// description says what is measured, and in how many rounds if not in all.
func (w *workload) description() string {
	switch w.maxRounds {
	case 0:
		return w.about
	case 1:
		return w.about + " In the first round only."
	default:
		return fmt.Sprintf("%s In the first %d rounds at most.", w.about, w.maxRounds)
	}
}

// formatCell formats the median of a column. In the first column it adds the least and
// the most, or says that there was one run only.
func formatCell(sorted []float64, c column, first bool) string {
	middle := median(sorted)
	switch {
	case math.IsNaN(middle):
		return "-"
	case !first:
		return c.format(middle)
	case len(sorted) == 1:
		return c.format(middle) + " (one run)"
	default:
		return fmt.Sprintf("%s (%s; %s)", c.format(middle), c.format(sorted[0]), c.format(sorted[len(sorted)-1]))
	}
}

// replaceTable replaces the text between the two markers of a section.
func replaceTable(page, section, table string) error {
	tableBegin, tableEnd := markers(section)
	text, err := os.ReadFile(page)
	if err != nil {
		return fmt.Errorf("read the page: %w", err)
	}
	before, rest, found := strings.Cut(string(text), tableBegin)
	_, after, found2 := strings.Cut(rest, tableEnd)
	if !found || !found2 {
		return fmt.Errorf("%s %w: want %s before %s", page, errMarkers, tableBegin, tableEnd)
	}
	return os.WriteFile(page, []byte(before+tableBegin+"\n"+table+tableEnd+after), 0o644)
}

// formatCount writes a whole number with commas. Numbers from ten thousand are rounded
// to the nearest hundred.
func formatCount(n float64) string {
	whole := int64(math.Round(n))
	if whole >= 10_000 || whole <= -10_000 {
		whole = (whole + 50) / 100 * 100
	}
	digits := strconv.FormatInt(whole, 10)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func formatMillis(ms float64) string { return formatFigure(ms) + " ms" }

func formatMicros(us float64) string { return formatFigure(us) + " µs" }

func formatPercent(p float64) string { return formatFigure(p) + " %" }

func formatSeconds(s float64) string { return formatFigure(s) + " s" }

// formatFigure writes a figure with at least two digits.
func formatFigure(v float64) string {
	switch magnitude := math.Abs(v); {
	case magnitude >= 1000:
		return formatCount(v)
	case magnitude >= 10:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case magnitude >= 1:
		return strconv.FormatFloat(v, 'f', 1, 64)
	default:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
}
