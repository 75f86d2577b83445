package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// unknown is the value of a figure that was not measured.
var unknown = math.NaN()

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

// summary returns all that a run prints: the tables of the workloads, then the ratios.
func (rs results) summary(workloads []*workload) string {
	if len(rs) == 0 {
		return ""
	}
	return rs.details(workloads) + "\n" + ratioTable(rs.compare(workloads)) + rs.baselineTable(workloads)
}

// details returns a table for each of the workloads.
func (rs results) details(workloads []*workload) string {
	var out strings.Builder
	out.WriteString(rs.facts(workloads))
	for _, w := range workloads {
		fmt.Fprintf(&out, "\n## %s\n\n", w.title) // other pages link to it
		if rs[w.name] == nil {
			fmt.Fprintf(&out, "Not measured (`WORKS=%s`).\n", w.name)
		} else {
			rs.writeTable(&out, w)
		}
	}
	return out.String()
}

// facts lists what a reader of the figures must know: dates, machines and versions.
func (rs results) facts(workloads []*workload) string {
	var runs, machines, servers []string
	steal := 0
	for _, w := range workloads {
		if r := rs[w.name]; r != nil {
			runs, machines, servers = append(runs, r.Run), append(machines, r.Machine), append(servers, r.Servers...)
			steal = max(steal, r.Steal)
		}
	}
	if runs == nil {
		return "Not measured.\n"
	}
	distinct := func(items []string) []string { return slices.Compact(slices.Sorted(slices.Values(items))) }
	return fmt.Sprintf("- Measured %s.\n- Machine: %s; driver and servers share it. Steal time: at most %d %%.\n- Servers: %s.\n",
		strings.Join(distinct(runs), ", and "), strings.Join(distinct(machines), "; "), steal, strings.Join(distinct(servers), ", "))
}

func (rs results) writeTable(out *strings.Builder, w *workload) {
	rounds := 0
	for _, samples := range rs[w.name].Samples {
		rounds = max(rounds, len(samples))
	}
	fmt.Fprintf(out, "%s (`WORKS=%s ROUNDS=%d`)\n\n|", w.about, w.name, rounds)
	for _, c := range w.columns {
		fmt.Fprintf(out, " | %s", c.title)
	}
	fmt.Fprintf(out, " | client | what a response means |\n|%s\n", strings.Repeat(" --- |", len(w.columns)+3))
	for _, e := range w.entries {
		fmt.Fprintf(out, "| %s", e.label)
		if failed := rounds - len(rs.figures(w, e.label, 0)); failed == rounds {
			out.WriteString(" (not measured)")
		} else if failed > 0 && !slices.Contains(w.once, e.label) {
			fmt.Fprintf(out, " (no figure in %d of %d rounds)", failed, rounds)
		}
		for i, c := range w.columns {
			fmt.Fprintf(out, " | %s", formatCell(rs.figures(w, e.label, i), c, i == 0))
		}
		fmt.Fprintf(out, " | %s | %s |\n", rs[w.name].describe(e.library), e.means)
	}
}

// baselineTable compares the first figure of each entry with that of its twin, and needs no peer.
// A difference counts as noise while the ranges of the rounds overlap.
func (rs results) baselineTable(workloads []*workload) string {
	var rows strings.Builder
	for _, w := range workloads {
		for _, e := range w.entries {
			ours, theirs := rs.figures(w, e.label, 0), rs.figures(w, baselineLabel(e.label), 0)
			if len(ours) == 0 || len(theirs) == 0 {
				continue
			}

			verdict := "within noise"
			switch {
			case min(len(ours), len(theirs)) < 3:
				verdict = "too few rounds"
			case ours[0] > slices.Max(theirs):
				verdict = "higher"
			case slices.Max(ours) < theirs[0]:
				verdict = "lower"
			}
			fmt.Fprintf(&rows, "| %s: %s | %s | %s | %s | %s |\n", w.name, e.label,
				formatCell(ours, w.columns[0], true), formatCell(theirs, w.columns[0], true), formatRatio(median(ours)/median(theirs)), verdict)
		}
	}
	if rows.Len() == 0 {
		return ""
	}
	return "\n| first figure of | rollcall | baseline | rollcall / baseline | |\n| --- | --- | --- | --- | --- |\n" + rows.String()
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

// replaceSections replaces the text between the two markers of each section.
func replaceSections(page string, sections map[string]string) error {
	content, err := os.ReadFile(page)
	if err != nil {
		return fmt.Errorf("read the page: %w", err)
	}
	text := string(content)
	for section, inside := range sections {
		begin, end := markers(section)
		before, rest, found := strings.Cut(text, begin)
		_, after, found2 := strings.Cut(rest, end)
		if !found || !found2 {
			return fmt.Errorf("%s %w: want %s before %s", page, errMarkers, begin, end)
		}
		text = before + begin + "\n" + inside + end + after
	}
	return os.WriteFile(page, []byte(text), 0o644)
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
